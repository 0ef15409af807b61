-- One statement a line, for further_types.py.
CREATE EXTENSION btree_gist
CREATE EXTENSION citext
CREATE EXTENSION hstore
CREATE EXTENSION pgcrypto
CREATE EXTENSION "uuid-ossp"

-- Ranges
SELECT '(1,5]'::int4range, '(1,2)'::int8range, ' EMPTY '::numrange, '[1.50,)'::numrange, '[,]'::int4range, '["1", 3 ]'::int4range
SELECT '[2026-01-01,2026-01-31]'::daterange, '(-infinity,infinity]'::daterange, '[0044-03-15 BC,9999-01-01)'::tsrange, tstzrange '[2026-01-01,2026-07-01 10:00:00.5Z]'
SELECT '[2,1]'::int4range
SELECT '[1,2'::int4range
SELECT '[1,a)'::int4range
SELECT '[1,2147483647]'::int4range
SELECT int4range(1, 2, 'x')
SELECT int4range(1, NULL), int8range(NULL, 5, '(]'), numrange(1.10, 2), daterange('2026-01-01', 'infinity'), tsrange('-infinity', '2026-01-01', '[]'), tstzrange(date '2026-01-01', NULL)
CREATE TABLE spans AS SELECT row_number() OVER (ORDER BY a, b, f)::int AS k, numrange(a, b, f) AS n, int4range(a, b, f) AS i FROM unnest('{NULL,-1,9,10}'::int[]) a, unnest('{NULL,9,10}'::int[]) b, unnest('{[],(),[)}'::text[]) f WHERE (a > b) IS NOT TRUE
SELECT n, i, lower(n), upper(i), isempty(i), lower_inc(n), upper_inc(n), lower_inf(i), upper_inf(i), i @> 9, 9.5 <@ n FROM spans ORDER BY n, k
SELECT a.n && b.n, a.n @> b.n, a.n <@ b.n, a.n << b.n, a.n >> b.n, a.n &< b.n, a.n &> b.n, a.i -|- b.i, a.n -|- b.n, a.n * b.n, range_merge(a.i, b.i), a.n < b.n, a.i = b.i FROM spans a, spans b ORDER BY a.k, b.k
SELECT a.n + b.n, a.n - b.n FROM spans a, spans b WHERE a.n && b.n AND (a.n &< b.n OR a.n &> b.n) ORDER BY a.k, b.k
SELECT int4range(1, 2) + int4range(3, 4)
SELECT int4range(1, 9) - int4range(3, 4)
SELECT int4range(1, 2) && int8range(1, 2)
SELECT i, count(*), greatest(i, '[9,10)'), rank() OVER (ORDER BY i DESC) FROM spans GROUP BY i ORDER BY i
SELECT numrange(1.0, 2) = numrange(1, 2.00), count(DISTINCT r) FROM unnest('{"[1.0,2)","[1,2)"}'::numrange[]) r
CREATE TABLE stays (k int PRIMARY KEY, room int, during tstzrange, days daterange, many tstzrange[], EXCLUDE USING gist (room WITH =, during WITH &&))
INSERT INTO stays VALUES (1, 1, '[2026-01-01,2026-01-05)', '[2026-01-01,infinity)', '{"[2026-07-01,)",empty}'), (2, 1, tstzrange('2026-01-05', '2026-01-07'), NULL, NULL), (3, 2, '(,)', 'empty', '{}') RETURNING *
SELECT *, during::text, lower(during), upper(days), to_json(during), 'x' || during, during::text::tstzrange, many[1], pg_typeof(days) FROM stays ORDER BY k
SELECT row_to_json(s), ROW(during, k)::text FROM stays s WHERE during = '[2025-12-31 23:00Z,2026-01-05)'
SELECT k FROM stays WHERE during @> timestamptz '2026-01-05' OR days @> date '2030-01-01' ORDER BY k
CREATE TABLE copied AS SELECT k, during, many FROM stays
SELECT * FROM copied ORDER BY k
CREATE TEMP TABLE kept AS SELECT k, during FROM stays
SELECT * FROM kept ORDER BY during
CREATE VIEW long_stays AS SELECT k, during * '[2026-01-02 00:00Z,)' AS part FROM stays WHERE NOT during -|- '(,2000-01-01 00:00Z)'
SELECT * FROM long_stays ORDER BY k
CREATE FUNCTION widened(r tstzrange) RETURNS tstzrange LANGUAGE plpgsql AS 'DECLARE w tstzrange := r; BEGIN RETURN tstzrange(lower(w), upper(w) + interval ''1 day''); END'
SELECT widened(during) FROM stays ORDER BY k

-- Exclusion constraints
INSERT INTO stays VALUES (4, 1, '[2026-01-04,2026-01-05)')
INSERT INTO stays VALUES (4, 2, '[2026-01-04,2026-01-05)')
INSERT INTO stays VALUES (4, 3, '[2026-01-01,2026-01-05]'), (5, 3, '[2026-01-05,)')
INSERT INTO stays VALUES (4, NULL, '(,)'), (5, NULL, '(,)'), (6, 2, 'empty'), (7, 2, NULL)
INSERT INTO stays VALUES (8, 1, '[2026-01-06,)'), (9, 1, '[2026-01-08,)'), (10, 1, '[2026-01-09,)'), (1, 9, '(,)'), (11, 9, '(,)') ON CONFLICT DO NOTHING RETURNING k
INSERT INTO stays VALUES (12, 1, '(,)') ON CONFLICT ON CONSTRAINT stays_room_during_excl DO NOTHING
INSERT INTO stays VALUES (12, 1, '(,)') ON CONFLICT ON CONSTRAINT stays_room_during_excl DO UPDATE SET room = 7
UPDATE stays SET room = 1 WHERE k = 3
UPDATE stays SET during = widened(during) WHERE k = 2
UPDATE stays SET during = widened(during) WHERE k = 2
ALTER TABLE stays ADD EXCLUDE USING gist (during WITH &&)
SELECT k, during FROM stays WHERE room = 1 ORDER BY room, k LIMIT 5
CREATE TABLE shifts (a timestamptz, b timestamptz, is_off bool, CONSTRAINT apart EXCLUDE USING gist (tstzrange(a, b, '[]'::text) WITH &&) WHERE (NOT is_off))
INSERT INTO shifts VALUES ('2026-01-01', '2026-01-02', false), ('2026-01-01', NULL, true)
UPDATE shifts SET is_off = false
SELECT conname, contype, conkey, pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'x' ORDER BY 1
CREATE TABLE alike (LIKE stays INCLUDING ALL)
INSERT INTO alike VALUES (1, 1, '(,)'), (2, 1, '(,)')
ALTER TABLE alike DROP CONSTRAINT alike_room_during_excl
INSERT INTO alike VALUES (1, 1, '(,)'), (2, 1, '(,)')

-- point and timetz
SELECT point(1, 2.5), ' ( 1e20 , -0 ) '::point, point '3,4' <-> '(0,0)', (point(1, 2))[1], (point(1, 2))[2], point(1, 2) + point(1, 1), point(1, 2) ~= point(1, 2.0000001), point(1, 2) <> point(1, 3)
SELECT '(1,2,3)'::point
SELECT point(1, 2) = point(1, 2)
SELECT point(1, 2) IN (point(1, 2), point(1, 3))
SELECT DISTINCT point(1, 2)
SELECT point(k, 2) FROM spans GROUP BY 1
SELECT point(k, 2) FROM spans ORDER BY 1
SELECT count(DISTINCT point(1, 2))
SELECT point(1, 2) UNION SELECT point(1, 2)
SELECT point(1, 2) UNION ALL SELECT point(1, 2)
SELECT timetz '10:00+05:30', '04:05:06.5 PST'::timetz::time, date '2026-01-01' + timetz '23:00-03', timetz '23:00+01' + interval '2 hours', timetz '10:00+02' < '09:00+00', timestamptz '2026-07-01 10:00Z'::timetz

-- citext
CREATE TABLE people (name citext PRIMARY KEY, team citext, tags hstore)
INSERT INTO people VALUES ('Bob', 'Red', 'a=>1, "b c"=>NULL, a=>2'), ('alice', 'RED', ''), ('Émile', 'blue', NULL)
INSERT INTO people VALUES ('BOB')
INSERT INTO people VALUES ('BOB') ON CONFLICT (name) DO UPDATE SET team = 'red' RETURNING name
SELECT name, name = 'éMILE', name = 'bob'::text, name LIKE 'b%', name ~ '^A', name IN ('BOB', 'x'), name = ANY ('{ALICE}'), name > 'B', upper(name), length(name), name || '!', strpos(name, 'O'), position('O' IN name), to_jsonb(people), regexp_replace(name, 'b', '-', 'g'), coalesce(name, 'x') = 'bob' FROM people ORDER BY name
SELECT name FROM people WHERE name = 'BOB'
SELECT name FROM people WHERE name::text = 'Bob'
SELECT name FROM people ORDER BY name::text LIMIT 1
SELECT lower(team), count(*), min(name), max(name), count(DISTINCT team) FROM people GROUP BY team ORDER BY team
SELECT a.name, b.name FROM people a JOIN people b USING (team) WHERE a.name IN (SELECT upper(name)::citext FROM people) ORDER BY 1, 2
SELECT count(*) FROM (SELECT team FROM people UNION SELECT 'BLUE') s
SELECT p.name FROM (VALUES ('Bob'::text), ('ALICE')) v (n) JOIN people p ON p.name = v.n
PREPARE typed (text, citext) AS SELECT name = $1, name = $2, name LIKE $1 FROM people ORDER BY name
EXECUTE typed('BOB', 'BOB')
CREATE VIEW staff AS SELECT * FROM people
PREPARE renewed (text) AS UPDATE staff SET team = team WHERE (name, 1) = ($1, 1) OR name = ANY (ARRAY[$1]) OR $1 IN (name, team) OR $1 BETWEEN name AND name OR CASE name WHEN $1 THEN true END OR nullif(name, $1) IS NULL OR strpos(name, $1) > 0 OR $1 IN (SELECT name FROM staff) RETURNING name
EXECUTE renewed('BOB')
EXECUTE renewed('Bo')
DO 'DECLARE t text := ''BOB''; c citext := t; BEGIN ASSERT c <> ''bob''::text AND c = ''bob''; DELETE FROM people WHERE name = t; ASSERT NOT found; END'

-- hstore
SELECT tags, tags -> 'a', tags['a'], tags ? 'b c', defined(tags, 'b c'), tags @> 'a=>1', tags || 'a=>"\"", zz=>null', tags - 'a'::text, tags - 'a=>2', delete(tags, 'a'), akeys(tags), avals(tags), tags::jsonb, to_json(tags), tags ?| ARRAY['a', 'z'], tags -> ARRAY['a', 'z'], slice(tags, ARRAY['a']) FROM people ORDER BY name
SELECT hstore('a', NULL), hstore(NULL, 'a'), hstore(ARRAY['a', 'b']), hstore(ARRAY['a'], ARRAY['b']), 'b=>1,a=>2'::hstore = 'a=>2, b=>1'
SELECT key, value, skeys(tags) FROM people, each(tags) ORDER BY 1, 3

-- Domains
CREATE DOMAIN amount AS numeric(6, 2) DEFAULT 1 CHECK (VALUE >= 0)
CREATE DOMAIN code varchar(3) NOT NULL CONSTRAINT capitals CHECK (VALUE ~ '^[A-Z]+$')
CREATE DOMAIN a_few AS amount CHECK (VALUE < 10)
SELECT 1.005::amount, NULL::amount, 'AB'::code::text, (random() * 0)::a_few
SELECT (-1)::a_few
SELECT NULL::code
CREATE TABLE orders (k int PRIMARY KEY, a amount, b a_few DEFAULT NULL, c code DEFAULT 'X')
INSERT INTO orders (k) VALUES (1) RETURNING *
INSERT INTO orders VALUES (2, -1)
INSERT INTO orders VALUES (2, 1, 10)
INSERT INTO orders VALUES (2, 1, 1, NULL)
ALTER TABLE orders RENAME a TO price
UPDATE orders SET price = -price
ALTER TABLE orders ALTER price TYPE numeric(6, 2)
UPDATE orders SET price = -price
ALTER TABLE orders ALTER price TYPE amount
ALTER TABLE orders ADD d amount
ALTER TYPE code RENAME TO sign
DROP DOMAIN sign
SELECT * FROM orders
SELECT attname, format_type(atttypid, atttypmod), atthasdef FROM pg_attribute WHERE attrelid = 'orders'::regclass AND attnum > 0 ORDER BY attnum
SELECT conname, conrelid::regclass::text FROM pg_constraint WHERE conrelid = 'orders'::regclass OR contypid = 'a_few'::regtype ORDER BY 1
SELECT column_name, d.data_type, d.numeric_scale, domain_name FROM information_schema.columns JOIN information_schema.domains d USING (domain_name) WHERE table_name = 'orders' AND column_name > 'b' ORDER BY 1
CREATE FUNCTION less(a amount, s sign) RETURNS amount LANGUAGE plpgsql AS 'DECLARE b amount := a; BEGIN b := b - 2; RETURN b; END'
SELECT less(3, 'A')
SELECT less(1, 'A')
SELECT less(3, 'ABCD')
DO 'DECLARE b orders.b%TYPE := 1; again b%TYPE; BEGIN again := b; again := 10; END'
DO 'DECLARE c orders.c%TYPE; BEGIN END'
DO 'DECLARE c sign := ''ABCD''; BEGIN END'
DO 'DECLARE o orders%ROWTYPE; BEGIN ASSERT o.c IS NULL; SELECT * INTO o FROM orders WHERE false; o.b := 1; END'
DO 'DECLARE o orders%ROWTYPE; BEGIN SELECT * INTO o FROM orders; o.b := -1; END'
DO 'DECLARE o orders; BEGIN o := ROW(1, 1, 1, NULL, 1); END'
SELECT * FROM json_populate_recordset(NULL::orders, '[{"b": 1.005, "c": "A"}]')
SELECT * FROM json_populate_record(NULL::orders, NULL)
SELECT * FROM json_populate_record(NULL::orders, '{"b": 10, "c": "A"}')
SELECT * FROM json_populate_record(NULL::orders, '{"c": "ABCD"}')
SELECT * FROM json_populate_record(NULL::orders, '{}')
SELECT jsonb_populate_record(o, '{"b": 2}')::text FROM orders o
SELECT jsonb_populate_record(o, '{"b": -2}')::text FROM orders o
DO $$DECLARE o orders; BEGIN o := jsonb_populate_record(o, '{"c": "A"}'); SELECT * INTO o FROM jsonb_populate_record(o, '{"k": 7}'); ASSERT o.c || o.k = 'A7'; END$$
SELECT ROW(1, 1, 1, 'a', 1)::orders::text
SELECT '(1,1,1,,1)'::orders::text
SELECT count(*) FROM json_populate_recordset(NULL::orders, '[{"b": 10, "c": "A"}]')
SELECT t.k, o.b FROM (VALUES (1, '{"c": "A"}'::json), (2, '{"b": 2, "c": "A"}')) AS t (k, j), json_populate_record(NULL::orders, j) AS o ORDER BY 1
CREATE FUNCTION lowered(o orders) RETURNS numeric LANGUAGE plpgsql AS 'BEGIN o.b := o.b - 2; RETURN o.b; END'
SELECT lowered(ROW(1, 1, 3, 'A', 1)), lowered(NULL)
SELECT lowered(ROW(1, 1, 1, 'A', 1))
SELECT lowered(ROW(1, 1, 11, 'A', 1))
CREATE FUNCTION drafted(n int) RETURNS SETOF orders LANGUAGE sql AS 'SELECT 1, 1, n, ''A'', 1'
SELECT * FROM drafted(1)
SELECT count(*) FROM drafted(-1)
SELECT lowered(ROW(1, 1, 3, NULL, 1))
SELECT lowered(ROW(1, 1, 3, c, 1)) FROM (VALUES ('A'), (NULL)) AS t (c)
SELECT lowered(o) FROM (VALUES (1), (2)) AS t (k) LEFT JOIN orders o USING (k)
CREATE FUNCTION begun() RETURNS orders LANGUAGE plpgsql AS 'DECLARE o orders; BEGIN o.b := 3; o.k := lowered(o); RETURN o; END'
SELECT * FROM begun()
CREATE FUNCTION unmarked() RETURNS orders LANGUAGE sql AS 'SELECT 1, 1, 1, NULL, 1'
SELECT * FROM unmarked()
CREATE FUNCTION missed() RETURNS SETOF orders LANGUAGE sql AS 'SELECT o.* FROM (SELECT 1) t LEFT JOIN orders o ON false'
SELECT * FROM missed()
SELECT (ROW(1, 1, 10, 'A', 1)::orders).k
SELECT (ROW(k, 1, 9, 'A', 1)::orders).k FROM orders
SELECT ('(1,1,10,A,1)'::orders).k
SELECT (json_populate_record(NULL::orders, '{"k": 1, "b": 10, "c": "A"}')).k
SELECT (json_populate_recordset(NULL::orders, '[{"k": 1, "c": "A"}]')).*
CREATE TYPE label AS (k int, s varchar(2))
SELECT k FROM json_populate_record(NULL::label, '{"k": 1, "s": "abc"}')
CREATE VIEW listed AS SELECT o.b AS few, o.b + 1 AS more, o.k::amount AS made, p.c FROM orders o LEFT JOIN orders p ON false
DO 'DECLARE b listed.few%TYPE := 10; BEGIN END'
DO 'DECLARE b listed.made%TYPE := -1; BEGIN END'
DO 'DECLARE r listed%ROWTYPE; BEGIN SELECT * INTO r FROM listed; r.few := 9; r.more := 10; END'
DO 'DECLARE r listed%ROWTYPE; BEGIN r.few := 10; END'
CREATE VIEW grouped AS SELECT few, count(*) FROM listed GROUP BY 1 UNION ALL SELECT b, 1 FROM orders
DO 'DECLARE b grouped.few%TYPE := 10; BEGIN END'
CREATE FUNCTION padded() RETURNS SETOF orders LANGUAGE sql AS 'SELECT 1, 1, few, c, 1 FROM listed'
SELECT * FROM padded()
CREATE FUNCTION stripped() RETURNS SETOF orders LANGUAGE sql AS 'SELECT 1, 1, few, c::varchar, 1 FROM listed'
SELECT * FROM stripped()
CREATE FUNCTION looped(n int) RETURNS SETOF orders LANGUAGE plpgsql AS 'DECLARE o orders; BEGIN FOR o IN SELECT n, 1, few, c, 1 FROM listed LOOP RETURN NEXT o; END LOOP; END'
SELECT * FROM looped(2)
CREATE FUNCTION signs() RETURNS TABLE (n int, s sign) LANGUAGE plpgsql AS 'BEGIN RETURN QUERY SELECT 1, c FROM listed; END'
SELECT * FROM signs()
CREATE FUNCTION signed(t text) RETURNS TABLE (n int, s sign) LANGUAGE sql AS 'SELECT 1, t'
SELECT * FROM signed('a')
SELECT * FROM signed(NULL)
DO 'DECLARE r record; s sign := ''A''; BEGIN SELECT * INTO r FROM listed; s := r.c; END'
DO 'DECLARE r listed%ROWTYPE; BEGIN r.c := ''a''; END'
CREATE TABLE copied AS SELECT b, c, c::varchar AS bare, k::amount AS made, b + 1 AS more, +b AS signed, coalesce(b, b) AS either FROM orders
SELECT column_name, domain_name FROM information_schema.columns WHERE table_name = 'copied' ORDER BY 1
INSERT INTO copied (c, bare, more) VALUES ('A', 'a', -1) RETURNING made
UPDATE copied SET b = 10
UPDATE copied SET c = NULL
CREATE TEMP TABLE brief AS SELECT few, c FROM listed GROUP BY ROLLUP (few, c)
UPDATE brief SET few = 10
CREATE TABLE shifted AS SELECT lag(b) OVER w AS earlier, lead(b, k) OVER w AS later, lag(b, 1, b) OVER w AS kept, lag(b, 1, 20) OVER w AS filled, lag(b, k, 20) OVER w AS far, first_value(a) OVER w AS head, nth_value(b, 2) OVER w AS second, max(b) OVER w AS most, (SELECT b FROM orders LIMIT 1) AS chosen, b FROM orders WINDOW w AS (ORDER BY k)
CREATE TABLE written AS VALUES (1::amount, 1::amount, 'A'::code), (2::amount, 2, 'B'::code)
SELECT table_name, column_name, domain_name FROM information_schema.columns WHERE table_name IN ('shifted', 'written') ORDER BY 1, 2
UPDATE shifted SET earlier = 10
UPDATE written SET column1 = -1
UPDATE written SET column3 = NULL
CREATE FUNCTION absent() RETURNS sign LANGUAGE sql AS 'SELECT c FROM listed LIMIT 1'
CREATE FUNCTION fetched() RETURNS sign LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT c FROM listed LIMIT 1); END'
CREATE FUNCTION blank(t text) RETURNS sign LANGUAGE plpgsql AS 'BEGIN RETURN t; END'
SELECT absent(), fetched(), blank('A')
SELECT blank(NULL)
SELECT blank('a')
DO 'DECLARE s sign := ''A''; BEGIN s := (SELECT c FROM listed LIMIT 1); END'
DO 'DECLARE s sign := ''A''; BEGIN s := (SELECT c::varchar FROM listed LIMIT 1); END'
DO 'DECLARE s sign := absent(); BEGIN s := absent(); SELECT absent() INTO s; END'
DO 'DECLARE s sign := ''A''; BEGIN s := absent()::varchar; END'
CREATE FUNCTION relayed() RETURNS sign LANGUAGE plpgsql AS 'BEGIN RETURN absent(); END'
CREATE FUNCTION known(s sign) RETURNS boolean LANGUAGE sql AS 'SELECT s IS NOT NULL'
SELECT relayed(), absent()::sign, known(absent()), (SELECT c FROM orders WHERE false)::sign
SELECT c::sign, coalesce(c, c)::sign, known(c), (lag(c) OVER ())::sign, 'A'::sign FROM listed
SELECT p.c::sign, o.c::text::sign, count(*) FROM orders o LEFT JOIN orders p ON false GROUP BY 1, 2
SELECT c::sign, c::varchar(3)::sign FROM listed
SELECT known(c::varchar) FROM listed
SELECT upper(c)::sign FROM listed
SELECT absent()::varchar::sign
CREATE SEQUENCE calls
CREATE FUNCTION counted() RETURNS sign LANGUAGE sql AS 'SELECT chr(64 + nextval(''calls'')::int)'
SELECT counted()::sign, known(counted()), counted()::sign
DROP SEQUENCE calls
DROP FUNCTION absent, fetched, blank, relayed, known, counted
DROP TABLE copied, brief, shifted, written
DROP FUNCTION padded, stripped, looped, signs, signed
DROP VIEW grouped, listed

-- Types of another schema
CREATE SCHEMA kinds
CREATE TYPE kinds.mood AS ENUM ('sad', 'happy')
CREATE TYPE mood AS ENUM ('other')
CREATE DOMAIN kinds.good AS kinds.mood CHECK (VALUE <> 'sad')
CREATE TABLE diary (k int, m kinds.mood DEFAULT 'sad', ms kinds.mood[], g kinds.good, own mood)
ALTER TYPE kinds.mood ADD VALUE 'fine' BEFORE 'happy'
INSERT INTO diary VALUES (1, 'happy', '{fine}', 'fine', 'other'), (2, DEFAULT, NULL, NULL, NULL)
INSERT INTO diary (g) VALUES ('sad')
DROP TYPE kinds.good
ALTER TYPE kinds.mood RENAME TO temper
ALTER SCHEMA kinds RENAME TO sorts
SELECT k, m, ms::text, g, own FROM diary ORDER BY m
SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'diary'::regclass AND attnum > 0 ORDER BY attnum
CREATE SCHEMA gone; CREATE TYPE gone.flag AS ENUM ('on'); ALTER TABLE diary ADD f gone.flag
DROP SCHEMA gone CASCADE
SELECT count(f) FROM diary

-- Composite types
CREATE TYPE reading AS (n int, unit varchar(3), at timestamptz)
CREATE TYPE pair AS (r reading, m mood)
CREATE TABLE probes (k int PRIMARY KEY, r reading DEFAULT ROW(0, 'x', NULL), p pair, rs reading[])
INSERT INTO probes VALUES (1, '(10,"a b",2026-01-01)', '("(1,,)",other)', '{"(1,a,)"}'), (2, ROW(9, '', NULL), ROW(ROW(2, '"', NULL), NULL), ARRAY[(3, 'c', NULL)::reading]), (3, NULL, NULL, NULL), (4, DEFAULT, NULL, '{}')
INSERT INTO probes VALUES (5, '(1,long,)')
INSERT INTO probes VALUES (5, '(1,a)')
SELECT k, (r).n + 1, (r).at, ((p).r).unit, rs[1].n, r IS NULL, r::text, p::text, rs::text, to_json(r) FROM probes ORDER BY r
SELECT (r).* FROM (SELECT * FROM probes) s WHERE r > ROW(1, 'a', NULL)::reading ORDER BY k
CREATE TABLE kept_probes AS SELECT k, r, rs FROM probes
SELECT k, rs[1].n FROM kept_probes ORDER BY r
CREATE MATERIALIZED VIEW seen_probes AS SELECT k, ROW(k + 8, 'a', NULL)::reading AS r FROM probes
SELECT k FROM seen_probes ORDER BY r
DROP MATERIALIZED VIEW seen_probes
WITH gone AS (DELETE FROM kept_probes RETURNING k, r) SELECT k FROM gone ORDER BY r
DROP TABLE kept_probes
SELECT (r).n, count(*) FROM probes GROUP BY r ORDER BY 1
SELECT k, (SELECT (r).n) FROM probes ORDER BY k
UPDATE probes SET r = ROW((r).n * 2, (r).unit, (r).at) WHERE (r).n = 10 RETURNING (r).n
UPDATE probes SET r.unit = 'kg', r.n = 7 WHERE k IN (2, 3)
COPY (SELECT * FROM probes ORDER BY k) TO STDOUT
CREATE FUNCTION doubled(r reading) RETURNS reading LANGUAGE plpgsql AS 'DECLARE d reading; BEGIN d := r; d.n := 2 * r.n; RETURN d; END'
CREATE FUNCTION all_readings() RETURNS SETOF reading LANGUAGE sql AS 'SELECT r FROM public.probes ORDER BY k'
SELECT doubled(r)::text, (doubled('(4,a,)')).n FROM probes ORDER BY k
SELECT * FROM all_readings()
SELECT * FROM jsonb_populate_record(NULL::reading, '{"n": 1}')
CREATE TYPE sized AS (v varchar(2), c char(2), at timestamp(0), vs varchar(1)[], r reading)
SELECT ROW('abc', 'abc', '2026-01-01 00:00:00.7', '{ab}', ROW(1, 'long', NULL))::sized::text, '("a   ",a,,{a},)'::sized::text, ARRAY[ROW(1, 'long', NULL)]::reading[]::text
SELECT '(abc,,,,)'::sized::text
SELECT '(,abc,,,)'::sized::text
SELECT '(,,,{ab},)'::sized::text
SELECT '(,,,,"(1,long,)")'::sized::text
SELECT format('{"(%s,long,)"}', k)::reading[]::text FROM probes
SELECT doubled(ROW(1, 'long', NULL))::text
SELECT * FROM jsonb_populate_record(NULL::reading, '{"unit": "long"}')
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.k := (NEW.r).n; RETURN NEW; END'
CREATE TRIGGER stamp BEFORE INSERT ON probes FOR EACH ROW EXECUTE FUNCTION stamp()
INSERT INTO probes VALUES (0, '(77,a,)') RETURNING k, r::text
DROP TYPE reading

-- A user's function in a check
CREATE FUNCTION is_even(n int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN n % 2 = 0; END'
CREATE TABLE evens (n int CHECK (n IS NULL OR is_even(n)))
INSERT INTO evens VALUES (2), (NULL)
UPDATE evens SET n = n + 1
DROP FUNCTION is_even

-- A table that is a hypertable here
CREATE TYPE measure AS (n numeric, unit text, at timestamp)
CREATE TABLE samples (time timestamptz NOT NULL, s sign, a amount, m sorts.temper, during tstzrange, p point, c citext, h hstore, r measure, z timetz)
INSERT INTO samples VALUES ('2026-01-01', 'A', DEFAULT, 'sad', '[2026-01-01,)', point(1, 2), 'Ab', 'a=>1', ROW(1.50, 'a "b"', '2026-01-01 01:00:00.5'), '10:00+01'), ('2026-01-02', 'B', 2, NULL, NULL, NULL, 'aB', NULL, NULL, NULL)
INSERT INTO samples VALUES ('2026-01-03', 'a')
UPDATE samples SET h = h || 'b=>2', during = during * '(,2027-01-01)' WHERE c = 'AB'
SELECT a, m, during, p, c, h, (r).n, z, during @> time FROM samples WHERE time <@ tstzrange('2026-01-01', '2026-01-02') AND c = 'ab'

-- pgcrypto and uuid-ossp
SELECT crypt('sécret', '$2a$04$abcdefghijklmnopqrstuv'), length(gen_salt('bf')), crypt('a', h) = h, crypt('b', h) = h FROM crypt('a', gen_salt('bf', 4)) h
SELECT count(DISTINCT gen_random_bytes(9)), count(DISTINCT gen_salt('bf')), count(DISTINCT uuid_generate_v1mc()), min(substr(uuid_generate_v1()::text, 15, 1)) FROM generate_series(1, 5)

-- Full-text search: columns, a generated vector, indexes and a view.
CREATE TABLE notes (k int PRIMARY KEY, body text, wish tsquery, words tsvector GENERATED ALWAYS AS (setweight(to_tsvector('english', coalesce(body, '')), 'B')) STORED)
CREATE INDEX ON notes USING gin (words); CREATE INDEX ON notes USING gin (to_tsvector('simple'::regconfig, body))
CREATE INDEX ON notes USING gin (to_tsvector(body))
INSERT INTO notes VALUES (1, 'The pumps were leaking', 'pump <2> leak:*B'), (2, 'A valve''s seal leaks', '!(seal | x) & valv'), (3, NULL, '')
INSERT INTO notes VALUES (4, '', 'a b')
CREATE VIEW leaks AS SELECT k FROM notes WHERE words @@ to_tsquery('english', 'leaked')
SELECT *, words @@ wish, wish @@ words, body @@ wish, length(words), numnode(wish), k IN (SELECT k FROM leaks) FROM notes ORDER BY k
SELECT k, ts_rank(words, q), ts_headline(body, q) FROM notes, websearch_to_tsquery('leak -pump') AS q WHERE words @@ q
SELECT !!wish, wish && 'x', wish || 'y', wish <-> 'z', tsquery_phrase(wish, wish, 3), wish @> 'seal', wish = 'x', wish::text::tsquery FROM notes ORDER BY k
SELECT ts_delete(words, 'leak'), ts_delete(words, ARRAY['pump', NULL]), ts_filter(setweight(words, 'a', '{leak}'), '{a}'), array_to_tsvector(tsvector_to_array(words)) FROM notes ORDER BY k
SELECT $$b:3,1c,3A 'it''s' a\\b b:99999$$::tsvector, tsvector 'x', ARRAY['a:1'::tsvector], to_tsvector(NULL::text), to_tsvector(lower('SIMPLE')::regconfig, 'Pumps')
SELECT 'a:0'::tsvector
SELECT to_tsvector(U&'\0661\0662 \FF11a \1780\17D2\1780 m\00B2'), to_tsquery(U&'hot\00A0oil'), websearch_to_tsquery(U&'hot\00A0oil')
SELECT body @@ 'leaking pump', body @@ body, '{"a": 1}'::jsonb @@ '$.a == 1', '{"a": 1}' @@ '$.a == 1'::jsonpath FROM notes ORDER BY k
ALTER TABLE notes ADD hit bool GENERATED ALWAYS AS (body @@ wish) STORED
CREATE INDEX ON notes (ts_headline(body, wish, 'MaxWords=20'))
CREATE INDEX ON notes (k) WHERE body @@ 'leak'
CREATE INDEX ON notes (ts_headline('simple', body, wish)) WHERE words @@ wish AND words @@ 'leak'
SELECT 'a <20000> b'::tsquery
SELECT ts_headline('a', 'a'::tsquery, 'MinWords=50')
SELECT to_tsvector(j), to_tsvector(j::jsonb), json_to_tsvector(j, '["key", "numeric"]'), ts_headline(j, 'oil'), ts_headline(j::jsonb, 'oil') FROM (SELECT '{"tanks": ["hot oils", 7], "at": "the pier"}'::json) AS t (j)
SET default_text_search_config = 'simple'
SELECT k, ts_rank(words, q), ts_headline(body, q) FROM notes, websearch_to_tsquery('leak -pump') AS q WHERE words @@ q
RESET default_text_search_config

-- Elements and fields as the targets of INSERT and UPDATE.
CREATE TYPE crew AS (size int, names text[]); CREATE TABLE boats (k int DEFAULT 7, loads int[], own crew, relief crew[], log jsonb)
INSERT INTO boats (loads[1], k, loads[3], own.size, log['a']) VALUES (5, DEFAULT, 6, 2, '1'), (NULL, 1, '8', NULL, '[]') RETURNING k, loads, own::text, log
INSERT INTO boats (own.names[1], relief[1].names[1:2], relief[1].size) SELECT 'Ann', '{Bo,Cy}', 2 RETURNING own::text, relief::text
UPDATE boats SET own.names[2] = 'Di', relief[1].size = 3 WHERE loads IS NULL RETURNING own::text, relief::text
INSERT INTO boats (loads[1], loads) VALUES (1, '{}')
INSERT INTO boats (loads[1]) VALUES (1, 2)

-- RANGE of numerics, and with infinite offsets.
CREATE TABLE levels AS SELECT k, v::numeric AS n, v::float8 AS f FROM unnest('{-inf,-2,-0,0,0.50,0.5,1.6,inf,NaN,NULL,NULL}'::text[]) WITH ORDINALITY AS t (v, k)
SELECT sum(k) OVER w, (avg(n) OVER w)::text, count(*) FILTER (WHERE k > 3) OVER w, rank() OVER w, max(n) OVER w = 1.6 FROM levels WINDOW w AS (ORDER BY n RANGE BETWEEN 0.5 PRECEDING AND 1.1 FOLLOWING) ORDER BY k
SELECT sum(k) OVER (PARTITION BY k % 2 ORDER BY n DESC RANGE 2 PRECEDING), sum(k) OVER (ORDER BY n NULLS FIRST RANGE BETWEEN 0 FOLLOWING AND UNBOUNDED FOLLOWING EXCLUDE TIES), count(*) OVER (ORDER BY n RANGE BETWEEN 1 PRECEDING AND 2 PRECEDING) FROM levels ORDER BY k
SELECT sum(k) OVER (ORDER BY f RANGE 'inf' PRECEDING), sum(k) OVER (ORDER BY f DESC RANGE BETWEEN 'inf' PRECEDING AND 'inf' PRECEDING), sum(k) OVER (ORDER BY n DESC RANGE BETWEEN 1 FOLLOWING AND 'inf' FOLLOWING) FROM levels ORDER BY k
SELECT sum(k) OVER (ORDER BY n RANGE -1 PRECEDING) FROM levels

-- The pairs of JSON objects, the catalog's vectors, slices, and rarer spellings.
SELECT jsonb_path_query_array(j, '$.*.keyvalue()'), jsonb_path_query_array(j, '$.*.keyvalue() ? (@.value > 2).key'), jsonb_path_query_array(j, '$.keyvalue().value.keyvalue().value'), '$.keyvalue() ? (@.value > .5)'::jsonpath::text FROM (SELECT '{"p": {"x": 10000.25, "s": "abc"}, "q": {"y": [0, 3]}}'::jsonb) AS t (j)
SELECT jsonb_path_query('1', '$.keyvalue()')
SELECT U&'{\00A0a\3000 , \00A0}'::text[], '{a\  , \NULL, null}'::text[]
SELECT v::text, v[0], v = '4 5', ARRAY[v, '6']::text, (ARRAY[v, '6'])[2]::text, cardinality(ARRAY[v]), (v::text || ' 9')::oidvector::text FROM (SELECT ' 4 5'::int2vector) AS t (v)
SELECT a[2:][2:3], a[1][:1], a[1:2][7:8], a[1:2][NULL:1], array_fill(1, '{2}', '{1}') FROM (VALUES (ARRAY[[1, 2, 3], [4, 5, 6]]), (NULL)) AS t (a)
SELECT int2send(-2::int2), int4send(-3), int8send(258), float4send(1.5), float8send(-0.1), uuid_send('00000000-0000-0000-0000-0000000000ff'), int8pl(1, 2), texteq('a', 'b'), booleq(true, NULL), numeric_inc(1.50), pg_lsn(4294967297)::text
SELECT t.*::text, 'a%' LIKE 'a!%' ESCAPE '!'::text, 'a' LIKE 'a' ESCAPE NULL, 3::information_schema.cardinal_number FROM (SELECT 1 AS grün) AS t
SELECT * FROM json_to_record('{"a": 1}') AS (a int), json_populate_recordset(NULL::record, '[{"b": "x"}]') AS (b text)
SELECT date '05MAR2026', timestamptz 'Y2026M03D05H07M08S09+02', '10:00:01.256+03'::timetz(2)
SELECT k, ntile(NULL) OVER (ORDER BY k DESC) FROM levels LIMIT 1
SELECT jsonb_object_agg(DISTINCT k % 2, -k) FROM levels
