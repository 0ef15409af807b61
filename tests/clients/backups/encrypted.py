"""Backups in a store with a key file: nothing is readable without the key, and nothing changed is restored.

encrypted.py BINARY
"""

import base64
import hmac
import json
import pathlib
import shutil
import sys
import tempfile

import psycopg
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

sys.path.append(str(pathlib.Path(__file__).parents[1]))
from node import Node, run_tests, started

FIXTURE = pathlib.Path(__file__).resolve().parents[3] / "cluster/backup/tests/fixtures/format_2"
OLD_KEY, NEW_KEY = "the key of the fixture, and of no real backup", "n" * 32
SECRETS = [b"hidden_station", b"hidden_table", b"hidden_database"]
SETTINGS = """
[stores]
sealed = { url = "HOME/store", key_file = "HOME/keys" }
keyless = { url = "HOME/store" }
"""


def begin(*keys):
    shutil.rmtree(STORE, ignore_errors=True)
    use_keys(*keys)


def use_keys(*keys):
    (HOME / "keys").write_text("\r\n".join(keys) + "\n\n")


def chunks():
    return set((STORE / "chunks").iterdir())


def readable_secrets():
    stored = b"".join(file.read_bytes() for file in STORE.rglob("*") if file.is_file())
    return [secret for secret in SECRETS if secret in stored]


def backup(db, store="sealed"):
    return db.execute(f"BACKUP DATABASE hidden_database TO '{store}'").fetchone()[0]


def restored_rows(db, store="sealed"):
    db.execute("DROP DATABASE IF EXISTS copy")
    db.execute(f"RESTORE DATABASE hidden_database AS copy FROM '{store}'")
    return db.execute("SELECT count(*), sum(v), min(station) FROM copy.hidden_table").fetchone()


def refusal(run):
    try:
        run()
    except psycopg.Error as error:
        return f"{error.sqlstate} {error}"
    raise AssertionError("not refused")


def decrypt(name, sealed):
    """Follows docs/formats/backup.md."""
    assert sealed[:8] == derive("id")[:8]
    return AESGCM(derive("objects")).decrypt(sealed[8:20], sealed[20:], name.encode())


def derive(purpose):
    return hmac.digest(OLD_KEY.encode(), f"cnosdb backup {purpose}".encode(), "sha256")


def test_nothing_is_readable_and_the_format_is_as_described(db):
    begin(OLD_KEY)
    backup(db, "keyless")
    assert readable_secrets() == SECRETS
    begin(OLD_KEY)
    name = backup(db)
    assert not readable_secrets() and restored_rows(db) == ROWS
    envelope = json.loads((STORE / f"backups/{name}.json").read_text().splitlines()[0])
    assert json.loads(decrypt(name, base64.b64decode(envelope["sealed"])))["scope"]["database"]["name"] == "hidden_database"
    for chunk in chunks():
        assert hmac.digest(derive("names"), decrypt(chunk.name, chunk.read_bytes()), "sha256").hex() == chunk.name


def test_a_second_backup_sends_no_file_again(db):
    begin(OLD_KEY)
    first = backup(db)
    written = {chunk: chunk.read_bytes() for chunk in chunks()}
    backup(db)
    assert len(chunks()) <= len(written) + 1 and all(chunk.read_bytes() == old for chunk, old in written.items())
    db.execute(f"DROP BACKUP '{first}' FROM 'sealed'")
    assert restored_rows(db) == ROWS


def test_a_wrong_key_or_none_neither_reads_nor_writes_nor_removes(db):
    begin(OLD_KEY)
    name, before = backup(db), chunks()
    use_keys(NEW_KEY)
    for store in ["sealed", "keyless"]:
        assert refusal(lambda store=store: restored_rows(db, store)).startswith("55000")
        assert "key_file" in refusal(lambda store=store: backup(db, store))
        assert refusal(lambda store=store: db.execute(f"DROP BACKUP '{name}' FROM '{store}'")).startswith("55000")
    use_keys()
    assert "holds no key" in refusal(lambda: backup(db))
    assert chunks() == before


def test_a_plain_backup_is_not_taken_for_an_encrypted_one(db):
    begin(OLD_KEY)
    backup(db, "keyless")
    assert "is not encrypted" in refusal(lambda: restored_rows(db))


def test_a_changed_or_swapped_chunk_is_refused(db):
    begin(OLD_KEY)
    backup(db)
    one, other = sorted(chunks(), key=lambda chunk: chunk.stat().st_size)[-2:]
    whole = one.read_bytes()
    flipped = [whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :] for at in [0, 10, 30, len(whole) - 1]]
    for changed in [*flipped, whole[:5], whole[:-1], other.read_bytes()]:
        one.write_bytes(changed)
        assert refusal(lambda: restored_rows(db)).startswith("XX001")


def test_an_old_key_can_go_with_the_last_backup_that_it_sealed(db):
    begin(OLD_KEY)
    first, old_chunks = backup(db), chunks()
    use_keys(NEW_KEY, OLD_KEY)
    assert restored_rows(db) == ROWS
    backup(db)
    db.execute(f"DROP BACKUP '{first}' FROM 'sealed'")
    use_keys(NEW_KEY)
    assert restored_rows(db) == ROWS and not chunks() & old_chunks


def test_the_fixture_is_restored(db):
    begin(OLD_KEY)
    shutil.copytree(FIXTURE, STORE)
    assert restored_rows(db) == ROWS


def test_a_short_key_stops_the_start(_):
    use_keys("short")
    node = Node(sys.argv[1], HOME)
    (HOME / "settings").write_text(SETTINGS.replace("HOME", str(HOME)))
    try:
        node.start()
        node.stop()
    except RuntimeError:
        pass
    assert "stores.sealed: key_file" in node.log() and "short" not in node.log().replace("shorter", "")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home:
        HOME, STORE, ROWS = pathlib.Path(home), pathlib.Path(home, "store"), (100, 5050, "hidden_station")
        use_keys(OLD_KEY)
        with started(sys.argv[1], SETTINGS.replace("HOME", home)) as server, server.connect() as connection:
            connection.execute("CREATE DATABASE hidden_database; CREATE TABLE hidden_database.hidden_table (v BIGINT, TAGS(station))")
            connection.execute("INSERT INTO hidden_database.hidden_table SELECT to_timestamp(n), 'hidden_station', n FROM generate_series(1, 100) AS g(n)")
            run_tests(globals(), connection)
    print("ok")
