"""Cold rows in a store with a key_file: cold_encrypted.py CNOSDB_BINARY [TEST…]"""

import hashlib
import pathlib
import shutil
import sys
import tarfile
import unittest

import feed_kit
from feed_kit import eventually
from node import refusal, started

FIXTURE = pathlib.Path(__file__).parent / "fixtures/cold-2.tar.gz"
SETTINGS = "[cold]\nkeep_seconds = 0\n[stores.vault]\nurl = 'FOLDER/vault'\nkey_file = 'FOLDER/keys'"
OLD_KEY, NEW_KEY = "o" * 32, "n" * 32
ROWS = 70_000
QUERY = "SELECT count(*) FROM d.m WHERE s = md5(n::text)"
SEALED_BLOCK_BYTES = (1 << 20) + 36


class Encrypted(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(started(sys.argv[1]))
        (self.node.folder / "settings").write_text(SETTINGS.replace("FOLDER", str(self.node.folder)))

    def restart(self, *keys, fixture=None):
        """A start empties the cache."""
        self.node.stop()
        self.node.process.stdout.close()
        if fixture:
            shutil.rmtree(self.node.folder / "data")
            fixture.extractall(self.node.folder)
        (self.node.folder / "keys").write_text("\n".join(keys))
        self.node.start()
        self.db = self.enterContext(self.node.connect())

    def objects(self):
        return sorted(file for file in self.node.folder.glob("vault/cold/*/*-*/*") if not file.parent.name.startswith("epochs-"))

    def test_a_stored_base_and_an_index_with_removed_series_are_read(self):
        with tarfile.open(FIXTURE) as fixture:
            self.restart(OLD_KEY, fixture=fixture)
        self.db.execute("INSERT INTO d.m (time, n, s) SELECT to_timestamp(n), n, md5(n::text) FROM generate_series(39, 41) g(n)")
        self.assertEqual(self.db.execute(QUERY).fetchone(), (12,))
        settings = self.node.folder / "settings"
        settings.write_text(settings.read_text().split("key_file")[0])
        self.restart()
        self.assertEqual(refusal(self.db, "CREATE DATABASE e WITH COLD_STORE 'vault'"), "58030")

    def test_rows_are_read_only_with_their_key_and_only_unchanged(self):
        self.restart(OLD_KEY)
        self.db.execute("CREATE DATABASE d WITH COLD_AFTER '30d' COLD_STORE 'vault'")
        self.db.execute("CREATE TABLE d.m (n BIGINT, s STRING CODEC(NULL), TAGS(k))")
        self.db.execute(f"INSERT INTO d.m (time, n, s) SELECT to_timestamp(n), n, md5(n::text) FROM generate_series(1, {ROWS}) g(n)")
        self.db.execute("COMPACT DATABASE d")
        chunk, stub = self.objects()
        sealed = chunk.read_bytes()
        for plain in b"CNOSTSM", hashlib.md5(str(ROWS).encode()).hexdigest().encode():
            self.assertNotIn(plain, sealed + stub.read_bytes())
        self.restart(NEW_KEY)
        self.assertEqual(refusal(self.db, QUERY), "58030")
        first, second, rest = (sealed[at : at + SEALED_BLOCK_BYTES] for at in range(0, len(sealed), SEALED_BLOCK_BYTES))
        chunk.write_bytes(second + first + rest)
        self.restart(NEW_KEY, OLD_KEY)
        self.assertEqual(refusal(self.db, QUERY), "XX001")
        chunk.write_bytes(sealed)
        self.db.execute("BACKUP DATABASE d TO 'vault'")
        self.db.execute("DROP DATABASE d")
        eventually(chunk.exists, False)
        self.db.execute("RESTORE DATABASE d FROM 'vault'")
        self.restart(NEW_KEY)
        self.db.execute("COMPACT DATABASE d")
        self.assertEqual(self.db.execute(QUERY).fetchone(), (ROWS,))
        eventually(lambda: [file.name for file in self.objects()], ["000000", "stub-000000"])


if __name__ == "__main__":
    feed_kit.main()
