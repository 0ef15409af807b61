"""Repeats each nesting and chaining form of each parser. Each gets an answer or an error in time.

    nesting.py BINARY [long]

Each form is tried within the limits and far beyond. `long` adds sizes up to each limit.
"""

import sys

import requests
from guard_kit import outcome, watched

IS_LONG = "long" in sys.argv[2:]
COUNTS = [12, 30, 60, 120, 190, 490, 990, 2400, 4900, 30_000, 100_000] if IS_LONG else [30, 600, 30_000]
TEXT_BYTES_MAX = 1_000_000
# Planning is stopped between its steps, and one step of a deep tree takes long in a debug build.
CPU_SECONDS = 40 if IS_LONG else 10

# In a form, «a» is repeated.
OPERATORS = [
    *["|", "&", "#", "^", "<<", ">>", "->", "->>", "#>", "#>>", "@>", "<@", "?", "?|", "?&", "#-", "@?", "@@", "&&"],
    *["~", "~*", "!~", "!~*", "~~", "~~*", "!~~", "!~~*", "^@", "<->", "<=>", "+", "*", "||", "=", "AND", "OR", "XOR"],
]
POSTFIXES = [
    *["[0]", "[1:1]", ".a", "::int", " !", " ISNULL", " NOTNULL", " NOT NULL", " IS NULL", " IS DISTINCT FROM 1", " IN (1)"],
    *[' COLLATE "C"', " AT TIME ZONE 'UTC'", " ILIKE 'a'", " SIMILAR TO 'a'", " BETWEEN 1 AND 2", " OPERATOR(+) 1"],
    *[" = ANY ('{1}')", " OVERLAPS 1", " REGEXP 'a'", " MEMBER OF (1)"],
]
# Each level doubles a text.
ESCAPES = [
    *["«ROW(»x«)»::text", "«ROW(ARRAY[»x«])»::text", "«ARRAY[»x«]::text»", "«to_json(»x«)::text»", "«jsonb_build_array(»x«)::text»"],
    *["«quote_literal(»x«)»", "«quote_ident(»x«)»", "«format('%L', »x«)»", "«encode(convert_to(»x«, 'UTF8'), 'hex')»"],
    *["«convert_to(»x«, 'UTF8')::text»", r"«regexp_replace(»x«, '.+', '\&\&')»"],
]
# DataFusion takes twice as long for each level that it may reason about.
CASES = [
    *["«CASE WHEN »v« > 1 THEN v END»", "«CASE WHEN »v« IS NULL THEN v ELSE id END»", "«abs(CASE WHEN v > 1 THEN »v« END)»"],
    *["«(CASE WHEN »v« > 0 THEN v > 1 WHEN v > 2 THEN v > 3 ELSE v > 4 END)::int»", "«(»v« > 0 AND 2 / v > 0)::int»"],
    *["«(NOT »v« > 1)::int»", "«(»v« IS DISTINCT FROM v)::int»", "«(»v«::text LIKE v::text)::int»"],
    *["«CASE WHEN »v« > 1 THEN (SELECT q.v FROM plain q WHERE q.id = p.v) END»", "«(»v«)::bigint::int»"],
    *["«arrow_cast(»v« > 0, 'Int32')»", "«cast_to_type(»v« > 0, 1)»", "«starts_with(»v«::text, '1')::int»"],
]
SQL = [
    *(f"SELECT v« {operator} v» FROM plain" for operator in OPERATORS),
    *(f"SELECT (v)«{postfix}» FROM plain" for postfix in POSTFIXES),
    *(f"SELECT «{prefix} »'1'" for prefix in ["-", "NOT", "~", "@", "|/", "!!", "INTERVAL", "PRIOR"]),
    "SELECT '1'::jsonb« -> 0»",
    "SELECT ('1'::jsonb)«[0]»",
    "SELECT NULL::int«[]»",
    "SELECT NULL::«ARRAY<»int« >»",
    "SELECT «(»1«)»",
    "SELECT «(»1«" + "+1" * 400 + ")»",
    "SELECT «abs(»1«)»",
    "SELECT «coalesce(1, »1«)»",
    "SELECT «ROW(»1«)»",
    "SELECT «ARRAY[»1«]»",
    "SELECT «CAST(»1« AS int)»",
    "SELECT «CAST(»1« AS)»",
    "SELECT «position(»'a'«, 'a')»",
    "SELECT «substring(»'a'« FROM 1)»",
    "SELECT «CASE WHEN true THEN »1« END»",
    "SELECT «CASE »1",
    "SELECT CASE« WHEN false THEN 1» END",
    "SELECT «(SELECT »1«)»",
    "SELECT «EXISTS (SELECT »1«)»",
    "«(»SELECT 1«)»",
    "«SELECT * FROM (»SELECT 1«) AS t»",
    "«WITH c AS (»SELECT 1«) SELECT * FROM c»",
    "SELECT 1, 1« UNION ALL SELECT 1, 1»",
    "SELECT 1, 1« EXCEPT SELECT 1, 1»",
    "VALUES (1)« INTERSECT VALUES (1)»",
    "SELECT 1 FROM «(»plain«)»",
    "SELECT 1 FROM plain«, plain»",
    "SELECT 1 FROM plain« NATURAL JOIN plain»",
    "SELECT 1 FROM plain« JOIN plain»« ON true»",
    "SELECT 1 FROM plain« CROSS APPLY plain»",
    "SELECT 1 FROM plain« PIVOT (sum(v) FOR id IN (1))»",
    "SELECT 1 FROM plain GROUP BY «ROLLUP (»v«)»",
    "SELECT «a.»a",
    "SELECT 1 «/* »«*/ »",
    "«EXPLAIN »SELECT 1",
    "«PREPARE p AS »SELECT 1",
    "«DECLARE c CURSOR FOR »SELECT 1",
    "«COPY (»SELECT 1«) TO STDOUT»",
    "«IF true THEN »SELECT 1;« END IF;»",
    "INSERT INTO plain VALUES (0, 1«|1») ON CONFLICT DO NOTHING",
    "INSERT INTO series VALUES (1, 'a', 1«|1»)",
    "UPDATE plain SET v = v«|1» WHERE id = 1",
    "DELETE FROM series WHERE v = 1«|1» + 100",
    "CREATE TEMPORARY TABLE t (v int CHECK (v«|1» > 0))",
    "CREATE OR REPLACE VIEW deep AS SELECT 1«|1» AS v; SELECT pg_get_viewdef('deep'::regclass), v FROM deep",
]
PLPGSQL = [
    "«BEGIN »NULL;« END;»",
    "«IF true THEN »NULL;« END IF;»",
    "IF false THEN NULL;« ELSIF false THEN NULL;» END IF;",
    "«LOOP »EXIT;« END LOOP; RETURN;»",
    "«CASE WHEN true THEN »NULL;« END CASE;»",
    "«BEGIN NULL; EXCEPTION WHEN OTHERS THEN »NULL;« END;»",
    "PERFORM 1«|1»;",
    "DECLARE a int«[]»; BEGIN END;",
    "DECLARE a int[]; BEGIN a«[1]» := 1; END;",
]
VALUES = {
    "SELECT '{}'::jsonb": ["«[»«]»", '«{"a":»1«}»'],
    "SELECT '{}'::int[]": ["«{»1«}»"],
    "SELECT ST_AsText('{}')": ["«GEOMETRYCOLLECTION(»POINT(1 2)«)»"],
    "SELECT '1'::{}": ["numeric«(1)»"],
    "SELECT to_regtype('{}')": ["int«[]»", "«ARRAY<»int« >»"],
    "SELECT arrow_cast(NULL, '{}')": ["«List(»Int8«)»"],
    "SELECT jsonb_path_exists('1', '{}')": [
        *["$«.a»", "$«[0]»", "$«.**»", "«(»$«)»", "«-»$", "$« + 1»", "«$[»0«]»", "$« ? (@ == 1)»", "$« ? (exists(@»«))»"],
        *["$ ? («!(»@ == 1«)»)", "$ ? (@ == 1« && @ == 1»)", "$«.abs()»"],
    ],
    "SELECT 'a' ~ '{}'": ["«(»a«)»", "«(?:»a«)*»", "«(?=»a«)»", "a«|a»", "a«*»", "«(»a«){9}»", "«[»a«]»", r"(a)«\1»", r"«(»a«)»\1"],
    "SELECT 'a' SIMILAR TO '{}'": ["«(»a«)»", "«%a»"],
    "SELECT repeat('a', 1000) LIKE '{}'": ["«%a»b"],
}
INFLUXQL = [
    *["SELECT «(»v«)» FROM series", "SELECT v« + v» FROM series", "SELECT «- »v FROM series", "SELECT «abs(»v«)» FROM series"],
    *["SELECT v FROM series WHERE v = 1« OR v = 2»", "SELECT v FROM series WHERE v = 1« AND k = 'a' OR v = 2»"],
    *["«SELECT v FROM (»SELECT v FROM series«)»", "SELECT v FROM series WHERE k =~ /«(»a«)»/", "«EXPLAIN »SELECT v FROM series"],
    *["SELECT v«::float» FROM series", "SELECT v FROM series WHERE v« = 1»", "SHOW SERIES WHERE k = 'a'« OR k = 'b'»"],
]
FLUX = [
    *["«(»1«)»", "1« + 1»", "«- »1", "«not »true", "true« and true»", "«[»1«]»", "«{a: »1«}»", "a«.a»", "a«[0]»", "f«()»"],
    *["«() => »1", "«if true then 1 else »1", '«"${»1«}"»', "«exists »a", "1« |> f()»", "/«(»a«)»/", "«f(a: »1«)»"],
    *["«() => { return »1« }»", 'from(bucket: "public") |> range(start: 0)« |> filter(fn: (r) => true)»'],
]
PROMQL = [
    *["«(»1«)»", "1« + 1»", "1« ^ 1»", "«-»1", "«abs(»series_v«)»", "«sum(»series_v«)»", "series_v« or series_v»", "series_v«[1m:]»"],
    *["«max_over_time(»series_v«[2s:1s])»", "series_v« offset 1s»", 'series_v{k=~"«(»a«)»"}', 'series_v{«k="a",»}'],
]


def repeated(form, count):
    return "".join(part * count if at % 2 else part for at, part in enumerate(form.replace("»", "«").split("«")))


def texts(form):
    """Yields the form with each count that fits into a statement."""
    most = (TEXT_BYTES_MAX - len(form)) // (len(repeated(form, 1)) - len(repeated(form, 0)))
    for count in sorted({min(count, most) for count in COUNTS}):
        yield count, repeated(form, count)


def check_sql(guard):
    forms = [*SQL, *(f"DO $$ BEGIN {form} END $$" for form in PLPGSQL)]
    forms += [frame.replace("{}", form) for frame, values in VALUES.items() for form in values]
    with guard.member() as db:
        db.execute("SET statement_timeout = '1s'" if IS_LONG else "SET statement_timeout = '100ms'")
        for form in forms:
            for count, text in texts(form):
                with guard.bounded((form[:80], count), CPU_SECONDS):
                    assert outcome(db, text) != "XX000", (form[:80], count)


def check_cases_and_casts(guard):
    """Each form has the same value with 2 levels as with 24, in one expression and in as many subqueries."""
    with guard.member() as db:
        for form in CASES:
            whole = f"SELECT id, {form} AS x FROM plain p"
            steps = f"«SELECT id, v, {repeated(form.replace('»v«', 'x'), 1)} AS x FROM (»SELECT id, v, v AS x FROM plain«) p»"
            queries = [repeated(whole, 2), repeated(whole, 24), repeated(steps, 24)]
            with guard.bounded(form, CPU_SECONDS):
                wanted, *found = (db.execute(f"SELECT id, x FROM ({query}) q WHERE x >= 0 ORDER BY id").fetchall() for query in queries)
            assert wanted and found == [wanted] * 2, (form, found)


def check_coalesce(guard):
    """As a CASE, each level has its first argument twice. Later arguments are computed only where they are needed."""
    with guard.member() as db:
        db.execute("SET statement_timeout = 0")
        plain = repeated("«coalesce(»coalesce(nullif(v, 2), 1 / (v - 1))« + 1, 0)»", 11)
        with guard.bounded(plain, CPU_SECONDS):
            assert db.execute(f"SELECT {plain} FROM plain WHERE id < 4 ORDER BY id").fetchall() == [(12,), (12,), (14,)]
        db.execute("SET statement_timeout = '200ms'")
        for name in "coalesce", "nvl":
            with guard.bounded(name, CPU_SECONDS):
                assert outcome(db, repeated(f"SELECT «{name}(»v« + 1, 1 / id)» FROM plain", 12)) in ("ok", "57014")


def check_deep_keys(guard):
    """A key of GROUP BY is found within any other form."""
    keys = ["«nullif(greatest(»v«, 9), 0)»", "«concat(»v > 9«, 'x')»", "«coalesce(»v / 10« + 1, 0)»", "«(»v > 9«) IN (true, NULL)»"]
    with guard.member() as db:
        for form in keys:
            key = repeated(form, 9)
            query = f"SELECT count(*), ({key})::text, nullif({key}, NULL) FROM plain GROUP BY {key} HAVING (({key}) IN (NULL)) IS NULL"
            assert sorted(row[0] for row in db.execute(query)) == [1, 9], form


def check_texts_that_double(guard):
    row = "(SELECT repeat(chr(34) || chr(39), v) AS x FROM plain WHERE id = 1) AS one"
    with guard.member() as db:
        # The long run ends at the limit of memory.
        db.execute(f"SET statement_timeout = {0 if IS_LONG else 400}")
        for form in ESCAPES:
            with guard.bounded(form, CPU_SECONDS):
                found = outcome(db, f"SELECT length({repeated(form, 34)}) FROM {row}")
            assert found in ("53200", "54000", "57014"), (form, found)


def check_other_languages(guard):
    url, client = guard.server.http, requests.Session()
    client.trust_env = False
    with guard.server.connect() as root:
        root.execute("CREATE TABLE series (v DOUBLE, TAGS(k)); INSERT INTO series VALUES (1, 'a', 1)")
    languages = [
        (INFLUXQL, lambda text: client.post(f"{url}/query?db=public", data={"q": text})),
        (FLUX, lambda text: client.post(f"{url}/api/v2/query", json={"query": text})),
        (PROMQL, lambda text: client.post(f"{url}/db/public/api/v1/query", data={"query": text, "timeout": "1s"})),
    ]
    for forms, ask in languages:
        for form in forms:
            for count, text in texts(form):
                with guard.bounded((form, count), CPU_SECONDS):
                    assert ask(text).status_code in (200, 400, 413, 422, 503), (form, count)


def check_chains_of_earlier_versions(guard):
    with guard.member() as db:
        assert db.execute("SELECT 1" + "|1" * 600).fetchone() == (1,)
        assert len(db.execute("SELECT 1, 1" + " UNION ALL SELECT 1, 1" * 600).fetchall()) == 601
        assert len(db.execute(f"SELECT (v){' + v' * 130} FROM plain GROUP BY v{' + v' * 130}").fetchall()) == 10
        for link in "|1", "->0", "[0]":
            assert outcome(db, "SELECT ('1')" + link * 30_000) == "54001", link


def check_stack_holds_the_highest_trees(guard):
    """The forms with the largest frames. The timeout leaves time to parse them, and saves that of planning."""
    forms = ["SELECT 1, 1" + " UNION ALL SELECT 1, 1" * 4990, "SELECT NULL::int" + "[]" * 4990]
    with guard.member() as db:
        db.execute("SET statement_timeout = '2s'")
        for text in forms:
            with guard.bounded(text[:40], seconds=180):
                assert outcome(db, text) not in ("54001", "XX000"), text[:40]


if __name__ == "__main__":
    with watched(sys.argv[1]) as guard:
        check_chains_of_earlier_versions(guard)
        check_stack_holds_the_highest_trees(guard)
        check_cases_and_casts(guard)
        check_coalesce(guard)
        check_deep_keys(guard)
        check_sql(guard)
        check_texts_that_double(guard)
        check_other_languages(guard)
    print("ok")
