"""Small inputs that repeat a long value get their answer or 53200, within 1.25 times the memory budget."""

import contextlib
import hashlib
import io
import json
import sys
import unittest
import zipfile
from concurrent.futures import ThreadPoolExecutor

import guard_kit
import psycopg
import pyarrow
import pyarrow.parquet
import requests

ROWS = 8000
JOIN = f"t JOIN generate_series(1, {ROWS}) AS g(n) ON id = n / 10000"


def parquet(length):
    texts = pyarrow.DictionaryArray.from_arrays([0] * ROWS, ["x" * length])
    file = io.BytesIO()
    pyarrow.parquet.write_table(pyarrow.table({"id": range(ROWS), "doc": texts}), file, store_schema=False)
    return file.getvalue()


def workbook(length):
    links = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
    link = f'<Relationships><Relationship Id="a" Type="{links}/%s" Target="%s"/></Relationships>'
    rows = "".join(f'<row><c><v>{n}</v></c><c t="s"><v>2</v></c></row>' for n in range(ROWS))
    header = '<row><c t="s"><v>0</v></c><c t="s"><v>1</v></c></row>'
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as parts:
        parts.writestr("_rels/.rels", link % ("officeDocument", "xl/workbook.xml"))
        parts.writestr("xl/_rels/workbook.xml.rels", link % ("worksheet", "worksheets/sheet1.xml"))
        sheets = '<sheets><sheet name="s" sheetId="1" r:id="a"/></sheets>'
        parts.writestr("xl/workbook.xml", f'<workbook xmlns:r="{links}">{sheets}</workbook>')
        strings = "".join(f"<si><t>{text}</t></si>" for text in ("id", "doc", "a, b".ljust(length, "x")))
        parts.writestr("xl/sharedStrings.xml", f"<sst>{strings}</sst>")
        parts.writestr("xl/worksheets/sheet1.xml", f"<worksheet><sheetData>{header}{rows}</sheetData></worksheet>")
    return file.getvalue()


class LongValues(unittest.TestCase):
    def setUp(self):
        self.guard = self.enterContext(guard_kit.watched(BINARY))
        self.db = self.enterContext(self.guard.server.connect())

    @contextlib.contextmanager
    def within_budget(self, what):
        with self.subTest(what):
            with self.guard.bounded(what, seconds=300):
                yield
            print(f"{what}: {self.guard.peak >> 20} MiB, {self.guard.used:.1f} s of CPU")
            self.assertLessEqual(self.guard.peak, guard_kit.BUDGET * 5 // 4)
            with self.guard.member("other") as other:
                self.assertEqual(other.execute("SELECT sum(v) FROM plain").fetchall(), [(55,)])

    def upload(self, body, **parameters):
        answer = requests.post(f"{self.guard.server.http}/api/v1/import", body, params=parameters)
        self.assertEqual(answer.status_code, 200, answer.text[:300])
        last = json.loads(answer.text.splitlines()[-1])
        if "error" in last:
            self.assertIn("53200", json.dumps(last))

    def test_a_join_that_repeats_a_long_text_stays_within_the_budget(self):
        self.db.execute("CREATE TEMP TABLE t (id int, doc text)")
        self.db.execute("INSERT INTO t VALUES (0, repeat('x', 200000))")
        with self.within_budget("md5"), contextlib.suppress(psycopg.errors.OutOfMemory):
            digest = hashlib.md5(b"x" * 200_000).hexdigest()
            self.assertEqual(self.db.execute(f"SELECT max(md5(doc)) FROM {JOIN}").fetchall(), [(digest,)])

    def test_a_parquet_file_that_repeats_a_long_text_stays_within_the_budget(self):
        self.db.execute("CREATE TABLE docs (id bigint PRIMARY KEY, doc text)")
        for parameters in {"preview": "true"}, {"table": "docs"}, {"table": "fresh", "create": "true"}:
            with self.within_budget(f"Parquet {parameters}"):
                self.upload(parquet(200_000), name="docs.parquet", **parameters)

    def test_four_workbooks_that_repeat_a_long_text_stay_within_the_budget(self):
        body = workbook(30_000)
        with self.within_budget("workbooks"), ThreadPoolExecutor(4) as pool:
            for upload in [pool.submit(self.upload, body, name="docs.xlsx", preview="true") for _ in range(4)]:
                upload.result()


if __name__ == "__main__":
    BINARY = sys.argv.pop(1)
    unittest.main()
