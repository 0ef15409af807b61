"""The extreme values of each type, and of its arrays. PostgreSQL supplies their OIDs and their binary format."""

import collections
import functools

import psycopg

TEXT, BINARY = 0, 1
ROWS = 4
NARROW_TIMES = ["1677-09-22 00:00:00.000001", "2262-04-10 23:59:59.999999", "1969-12-31 23:59:59.999999"]
WIDE_TIMES = ["4713-01-01 00:00:00.000001 BC", "294245-12-31 23:59:59.999999", "infinity", "-infinity"]
#: The types that every kind of table has. A shorter list is filled up with NULL.
COMMON = {
    "boolean": ["t", "f"],
    "smallint": ["-32768", "32767"],
    "integer": ["-2147483648", "2147483647", "16777217"],
    "bigint": ["-9223372036854775808", "9223372036854775807", "9223372036854775806", "9007199254740993"],
    "real": ["3.4028235e38", "1e-45", "NaN", "0.1"],
    "double precision": ["-1.7976931348623157e308", "5e-324", "Infinity", "0.30000000000000004"],
    "numeric(9,2)": ["-9999999.99", "0.01"],
    "numeric(20,0)": ["18446744073709551615", "18446744073709551614", "0"],
    "numeric(38,0)": ["9" * 38, "9" * 37 + "8", "-" + "9" * 38],
    "numeric(38,30)": ["99999999." + "9" * 30, "1e-30", "2e-30"],
    "numeric(65,30)": ["9" * 35 + "." + "9" * 30, "-1e-30", "0"],
    "numeric": ["9007199254740992", "9007199254740993", "9" * 28 + ".9999999999", "123456789012.3456"],
    "text": ["", "NULL", " a,\"b\" 'c' {d} (e) \\N \t\r\n ", "\U0010ffffé"],
    "varchar(3)": ["ééé", "a "],
    "bytea": ["\\x", "\\x00ff5c27"],
    "date": ["0001-01-01", "9999-12-31"],
    "time": ["00:00", "23:59:59.999999"],
    "timestamp": NARROW_TIMES,
    "timestamptz": NARROW_TIMES,
    "interval": ["178000000 years", "-2147483648 days", "2562047:47:16.854775", "-1 mon +1 day -00:00:00.000001"],
    "uuid": ["0" * 32, "f" * 32],
    "json": ['{"a":  9007199254740993, "a": 1e400}', '"\\\\"'],
    "jsonb": ['{"a": [0.1000000000000000000001, 18446744073709551617]}', '"é\\n"', "null"],
}
#: The types that series tables lack.
RELATIONAL = {
    "char(3)": ["é", "abc"],
    "timestamp(2)": ["1969-12-31 23:59:59.99"],
    "oid": ["2147483647", "0"],
    "inet": ["255.255.255.255", "ffff::1/64"],
    "cidr": ["0.0.0.0/0", "::1/128"],
    "macaddr": ["ff:ff:ff:ff:ff:ff"],
    "timetz": ["23:59:59.999999-15:59"],
    "point": ["(0.30000000000000004,-1e308)"],
    "int8range": ["[-9223372036854775808,9223372036854775807)", "empty"],
    "numrange": ["(9007199254740992.5,9007199254740993]", "(,)"],
    "tstzrange": ["[1969-12-31 23:59:59.999999Z,)"],
    "tsvector": ["'a b':16383A"],
}
#: The values of the wide forms. Some types are spelled otherwise, so that they get further columns.
WIDE = {
    "decimal": ["1e200", "1.0e-200", "NaN", "-Infinity"],
    "pg_catalog.date": ["4713-01-01 BC", "5874897-12-31", "infinity", "-infinity"],
    "timestamp without time zone": WIDE_TIMES,
    "timestamp with time zone": WIDE_TIMES,
}

Column = collections.namedtuple("Column", "name type oid values")
Column.__doc__ = "`values` has a list of bytes for TEXT, and one for BINARY."


def run(db, sql, values=(), oids=None, sent=TEXT, received=TEXT):
    """Sends parameters as they are, and returns libpq's result."""
    result = db.pgconn.exec_params(sql.encode(), list(values), oids, [sent] * len(values), received)
    if result.status == psycopg.pq.ExecStatus.FATAL_ERROR:
        raise psycopg.errors.error_from_result(result)
    return result


def cells(result):
    return [[result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples)]


def array_text(elements):
    quoted = ("NULL" if text is None else '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"' for text in elements)
    return "{" + ",".join(quoted) + "}"


def literal(value):
    return "NULL" if value is None else "'" + value.decode().replace("'", "''") + "'"


class Judge:
    """Lets PostgreSQL read and write values."""

    def __init__(self, db):
        self.db, self.convert = db, functools.cache(self.converted)

    def converted(self, type_name, value, oid=0, sent=TEXT, received=TEXT):
        return run(self.db, f"SELECT $1::{type_name}", [value], [oid], sent, received).get_value(0, 0)

    def oid(self, type_name):
        return run(self.db, f"SELECT NULL::{type_name}").ftype(0)

    def columns(self, scalars):
        arrays = {f"{name}[]": [array_text([*texts, None]), "{}", array_text(texts[:1])] for name, texts in scalars.items()}
        for at, (name, texts) in enumerate((scalars | arrays).items()):
            texts = [text.encode() for text in texts] + [None] * (ROWS - len(texts))
            values = [[self.convert(name, text, received=form) for text in texts] for form in (TEXT, BINARY)]
            yield Column(f"c{at}", name, self.oid(name), values)
