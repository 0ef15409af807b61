-- Statements that conformance.py sends to CnosDB and to PostgreSQL 15, one a line.
CREATE TABLE m (time timestamptz NOT NULL, host text NOT NULL, v float8, n int8 NOT NULL DEFAULT 7, ok boolean, s text, CONSTRAINT k PRIMARY KEY (time, host)) USING series
INSERT INTO m VALUES ('2024-01-01 00:00Z', 'a', 1.5, 1, true, '{x,y}'), ('2024-01-01 01:30:00.123456Z', 'a', 2.5, 2, false, '{}'), ('2024-01-02 13:00Z', 'b', NULL, 3, NULL, NULL)

-- Parameters
SELECT $1::int, $2::timestamptz, to_timestamp($3), ($4)::text[] LIMIT $5
INSERT INTO m (time, host, v) VALUES ($1::timestamptz, lower($2), $3::float8)
INSERT INTO m VALUES ($1, $2, $3, $4, $5, $6) RETURNING n
INSERT INTO m (time, host, v) VALUES ($1, $2, $3) ON CONFLICT (time, host) DO UPDATE SET n = $4
SELECT n FROM m WHERE time > $1 AND host = $2 AND v BETWEEN $3 AND $4 AND n IN ($5) AND ok = $6 AND n = ANY ($7)
UPDATE m SET v = $1, n = coalesce($2, n) WHERE host = $3
DELETE FROM m WHERE time < $1
SELECT coalesce($1, 5), coalesce($2, v), greatest(time, $3), CASE WHEN ok THEN $4 ELSE n END FROM m
SELECT pg_try_advisory_xact_lock($1), pg_try_advisory_lock($2, $3), pg_terminate_backend($4)
SELECT g FROM generate_series(1, $1) g
SELECT $1 + 1, 2 * $2 FROM m WHERE n > $3 - 1
SELECT to_char(time, $1) FROM m WHERE time > now() - $2 * INTERVAL '1 day' AND CASE WHEN $3 THEN ok END

-- Results
SELECT 1, -1, 2147483648, 'a', true, NULL, 1 + 2, ARRAY[1, 2], coalesce(NULL, 1), CASE WHEN true THEN 1 END
SELECT time, time::date, time::time, time - '2024-01-01Z'::timestamptz, v::numeric(6, 2), v, V FROM m ORDER BY n
SELECT DATE '2024-01-05', TIME '04:05', INTERVAL '1 day', 1.50::numeric
SELECT '2024-01-05 01:02:03.123456001Z'::timestamptz
SELECT generate_series(1, 2)
SELECT * FROM generate_series(1, 2) AS g (i)
SELECT g, g::bigint * 2000000000 FROM generate_series(1, 2) g
SELECT generate_series(1, 2::bigint)
SELECT pg_typeof(1)::text, pg_typeof('{a}'::text[])::text, pg_typeof(INTERVAL '1 day')::text
SELECT '{}'::int[], '{{a},{b}}'::text[][], coalesce(NULL::int[], '{1}')

-- Tags, cursors, notifications
BEGIN
DECLARE c CURSOR FOR SELECT g FROM generate_series(1, 5) g
MOVE 2 IN c
FETCH 2 FROM c
CLOSE c
ABORT
SHOW timezone
PREPARE p (int) AS SELECT 1
PREPARE p AS SELECT 2
DEALLOCATE p
EXECUTE p
LISTEN news
NOTIFY news, 'a'
BEGIN; NOTIFY news, 'b'; NOTIFY news, 'b'; COMMIT
UNLISTEN *

-- Errors
SELECT avg(host) FROM m
SELECT sum(ok) FROM m
SELECT sqrt(time) FROM m
SELECT date_bin(1, 2)
SELECT ok + 1 FROM m
SELECT time = ok FROM m
SELECT coalesce(time, ok) FROM m
SELECT CASE WHEN ok THEN time ELSE ok END FROM m
SELECT time FROM m UNION SELECT ok FROM m
SELECT n FROM m WHERE n
SELECT host, n FROM m GROUP BY host
SELECT n FROM m, m AS other
SELECT 'x'::int
SELECT host::boolean FROM m
SELECT time::boolean FROM m
SELECT 100000::smallint
SELECT n / 0 FROM m
SELECT (SELECT n FROM m)
SELECT n FROM m WHERE sum(n) > 1
SELECT n FROM m ORDER BY 9
SELECT n FROM m LIMIT -1
SELECT n FROM m OFFSET -1
SELECT n LIKE 'a' FROM m
SELECT n AND ok FROM m
SELECT NOT time FROM m
SELECT -host FROM m
SELECT time IN (true) FROM m
SELECT time BETWEEN ok AND ok FROM m
SELECT time * time FROM m
SELECT sum(sum(n)) FROM m
SELECT n FROM m WHERE rank() OVER () > 1
SELECT n FROM m GROUP BY 9
SELECT DISTINCT host FROM m ORDER BY n

-- Subqueries
SELECT d.host, l.* FROM (SELECT DISTINCT host FROM m) d, LATERAL (SELECT time, n FROM m r WHERE r.host = d.host ORDER BY time DESC LIMIT 1) l ORDER BY 1
SELECT l.* FROM (VALUES ('a'), ('z')) d (host) LEFT JOIN LATERAL (SELECT * FROM m r WHERE host = d.host ORDER BY r.time DESC LIMIT 1) l ON true ORDER BY n
SELECT n, (SELECT b.n FROM m b WHERE b.time < a.time ORDER BY b.time DESC LIMIT 1) FROM m a ORDER BY time
SELECT n FROM m a WHERE n >= ALL (SELECT n FROM m b WHERE b.host = a.host) OR NOT EXISTS (SELECT 1 FROM m b WHERE b.v > a.v) ORDER BY n
SELECT host, (SELECT count(*) FROM m b WHERE b.host <> a.host) FROM m a GROUP BY host HAVING max(n) > (SELECT min(n) FROM m b WHERE b.host = a.host)
SELECT n FROM m a ORDER BY (SELECT count(*) FROM m b WHERE b.n > a.n)
SELECT a.n, b.n FROM m a LEFT JOIN m b ON b.n = (SELECT max(n) FROM m c WHERE c.host = a.host) ORDER BY 1
SELECT a.n, b.n FROM m a LEFT JOIN m b ON b.n = (SELECT n FROM m c WHERE c.time < a.time ORDER BY time DESC LIMIT 1) ORDER BY 1
SELECT max((SELECT count(*) FROM m b WHERE b.n <= a.n)) FROM m a
SELECT n, ARRAY(SELECT b.n FROM m b WHERE b.n < a.n UNION SELECT a.n ORDER BY 1) FROM m a ORDER BY n

-- Expressions
SELECT n FROM m WHERE ok = 't'
SELECT host || '%' LIKE host || '/%' ESCAPE '/', 'ab' LIKE host || '/%' ESCAPE '/' FROM m
SELECT date_bin('1 day', time, '2024-01-01Z'), count(*) FROM m GROUP BY ROLLUP (date_bin('1 day', time, '2024-01-01Z')) ORDER BY 1
SELECT avg(time - '2024-01-01Z'::timestamptz) FROM m
SELECT percentile_cont(ARRAY[0.5, 0.9]) WITHIN GROUP (ORDER BY v) FROM m
SELECT host::bytea, s::text[] FROM m ORDER BY n
SELECT n, '1/8/1999 12:05 AM'::timestamp FROM m WHERE time = 'Jan 2, 2024 1:00 PM'
SELECT hashtext(''), hashtext('a'), hashtext('migrations'), hashtext('twelve bytes'), hashtext('a name of more than 24 bytes: é'), hashtext(NULL)
SELECT hashint2(-3::int2), hashint4(1), hashint4(NULL::int), hashint8(-5000000000), hashint8(5000000000)
SELECT timestamp_hash(timestamp '2020-01-01 01:02:03.000007'), timestamp_hash(timestamp '1990-01-01'), timestamp_hash(NULL::timestamp)
SELECT hashtextextended(host, 0), hashtextextended('eleven byte', -7), pg_try_advisory_xact_lock(hashtext(host)) FROM m WHERE n = 1
SELECT coalesce(nullif(time, '2024-01-01Z'), 'Jan 5, 2020'), coalesce(NULL::date, '2020-01-01'), coalesce(time - time, '1 day') FROM m ORDER BY n
SELECT age(time, '2020-02-29'), host LIKE ANY (ARRAY['x%', 'a']), s NOT ILIKE ANY (ARRAY['{X%', NULL]) FROM m ORDER BY n
SELECT g::date FROM generate_series('2024-01-01'::date, '2024-01-03'::date, '1 day') g
SELECT count(*) FROM generate_series(current_date - 1, current_date, '1 day')
SELECT date(time) FROM m ORDER BY n
SELECT n FROM m WHERE n = 1 FOR NO KEY UPDATE
SELECT n FROM m WHERE n = 1 FOR KEY SHARE OF m NOWAIT

-- Infinity
SELECT count(*) FROM m WHERE time BETWEEN '-infinity' AND 'infinity' AND time <> 'Infinity'::timestamptz
SELECT time < 'infinity', time <= '-infinity'::timestamp, time::date < 'infinity', time < 'infinity'::date FROM m
SELECT a.n, b.n FROM m a LEFT JOIN m b ON b.time < coalesce(nullif(a.time, '2024-01-01Z'), 'infinity') ORDER BY 1, 2
SELECT count(*) FILTER (WHERE (time, time) OVERLAPS ('2024-01-02Z'::timestamptz, 'infinity'::timestamptz)) FROM m

-- JSON
SELECT json_agg(n ORDER BY n), jsonb_agg(n ORDER BY n), coalesce(json_agg(n) FILTER (WHERE n > 9), '[]'), to_jsonb(max(n)) FROM m
SELECT j -> 'a', j ->> 'a', j - 'a', j || '{"b": 2}', jsonb_typeof(j), t.* FROM (SELECT '{"a": [1]}'::jsonb AS j) t
WITH kids AS (SELECT host, json_agg(n ORDER BY n) AS ns FROM m GROUP BY host) SELECT * FROM kids ORDER BY host
WITH kids AS (SELECT host, json_agg(n ORDER BY n) AS ns FROM m GROUP BY host) SELECT row_to_json(kids), json_build_object('ns', ns), 'ns: ' || ns FROM kids ORDER BY host
SELECT json_build_object('ns', (SELECT json_agg(n ORDER BY n) FROM m), 'none', coalesce((SELECT json_agg(n) FROM m WHERE n > 9), '[]'))
SELECT jsonb_agg(e), jsonb_object_agg(e ->> 'a', e) FROM jsonb_array_elements('[{"a": 1}, {"a": 2}]') e
SELECT array_to_json(array_agg(row_to_json(t))), to_json(array_agg(t)) FROM (SELECT n FROM m ORDER BY n DESC) t
SELECT jsonb_path_exists('{"a": 1}', '$.a ? (@ > $x)')

-- USING and NATURAL
CREATE VIEW z AS SELECT * FROM (VALUES ('p', 1::int8, 'a'), ('q', 9, 'b')) AS z (label, n, host)
SELECT * FROM z NATURAL JOIN m
SELECT * FROM m NATURAL JOIN z
SELECT * FROM z LEFT JOIN m USING (host, n) ORDER BY n
SELECT * FROM z NATURAL LEFT JOIN m WHERE m.n IS NULL
SELECT * FROM z NATURAL RIGHT JOIN m ORDER BY n
SELECT *, z.n FROM z FULL JOIN m USING (n) ORDER BY 1
SELECT * FROM z JOIN (SELECT v, n FROM m) a USING (n) JOIN (SELECT ok, v FROM m) b USING (v)
SELECT * FROM (SELECT * FROM z LEFT JOIN m USING (n, host)) AS j ORDER BY 1
SELECT n FROM z RIGHT JOIN m USING (n) UNION ALL SELECT 0 ORDER BY 1
SELECT count(*), count(m.*), count(DISTINCT z.*) FROM z LEFT JOIN m ON m.host = z.host AND m.n < 3

-- The order of a subquery
CREATE VIEW falling AS SELECT host, n FROM m ORDER BY time DESC
SELECT * FROM falling
SELECT n FROM falling WHERE n > 0 LIMIT 2
SELECT n, row_number() OVER () FROM falling
SELECT n, lag(n) OVER w, row_number() OVER w, rank() OVER w, array_agg(n) OVER w, count(n) OVER (w ROWS 1 PRECEDING), row_number() OVER () FROM (SELECT * FROM m ORDER BY host, time DESC) t WINDOW w AS (PARTITION BY host) ORDER BY host, time
SELECT json_agg(t.*), array_agg(n), string_agg(host, ','), count(*) FROM falling t
SELECT host, array_agg(n) FROM falling GROUP BY host ORDER BY host
SELECT host, count(n) FROM (SELECT * FROM m ORDER BY v) t GROUP BY host ORDER BY host
SELECT host, array_agg(n), string_agg(n::text, ',') FROM (SELECT * FROM m ORDER BY v DESC) t GROUP BY host ORDER BY host
SELECT string_agg(host, ',' ORDER BY n), array_agg(n), length(string_agg(host, '-')) FROM falling
SELECT array_agg(n) FROM (SELECT n FROM m ORDER BY n DESC LIMIT 2 OFFSET 1) t
SELECT DISTINCT ON (host) host, n FROM (SELECT * FROM m ORDER BY host, n DESC) t
SELECT host, (SELECT count(n) FROM (SELECT n FROM m WHERE m.host = z.host) t) FROM z ORDER BY host
SELECT host FROM z WHERE EXISTS (SELECT 1 FROM (SELECT n FROM m WHERE m.host = z.host) t WHERE n > 2)
SELECT host FROM z WHERE n IN (SELECT n FROM (SELECT n FROM m WHERE m.host = z.host) t)
WITH t AS (SELECT n FROM m ORDER BY v DESC NULLS LAST) SELECT * FROM t
SELECT host, (SELECT array_agg(n) FROM (SELECT n FROM m WHERE m.host = z.host ORDER BY -n) t) FROM z ORDER BY host

-- The name of a key
SELECT conname FROM pg_constraint WHERE conrelid = 'm'::regclass
INSERT INTO m (time, host) VALUES ('2024-01-01Z', 'a') ON CONFLICT ON CONSTRAINT k DO NOTHING
INSERT INTO m (time, host) VALUES ('2024-01-01Z', 'a') ON CONFLICT ON CONSTRAINT m_pkey DO NOTHING
CREATE TABLE other (time timestamptz CONSTRAINT k PRIMARY KEY, v float8) USING series
CREATE TABLE other (time timestamptz, v float8) USING series
ALTER TABLE other ADD CONSTRAINT "Other key" PRIMARY KEY (time)
SELECT indexname FROM pg_indexes WHERE tablename = 'other'
ALTER TABLE other DROP CONSTRAINT nope
ALTER TABLE other DROP CONSTRAINT IF EXISTS nope
ALTER TABLE IF EXISTS nope.t DROP CONSTRAINT IF EXISTS k
DROP VIEW IF EXISTS nope.w
DROP SCHEMA public RESTRICT

-- Writes
INSERT INTO m (time, host, v) VALUES ('2024-01-03Z', 'c', 1) RETURNING *
INSERT INTO m (time, host, v) VALUES ('2024-01-03Z', 'c', 2) ON CONFLICT DO NOTHING RETURNING v
INSERT INTO m (time, host, v) VALUES ('2024-01-03Z', 'c', 3) ON CONFLICT (time, host) DO UPDATE SET v = m.v + excluded.v RETURNING v, n
INSERT INTO m (time, host, n) VALUES ('2024-01-04Z', 'c', NULL)
UPDATE m SET n = NULL WHERE host = 'c'
UPDATE m SET n = DEFAULT, v = v + 1 WHERE host = 'c' RETURNING n, v * 2 AS twice
DELETE FROM m WHERE host = 'c' RETURNING host, v
CREATE VIEW w AS SELECT n FROM m
ALTER TABLE w RENAME TO renamed
SELECT count(*) FROM renamed

-- The catalog
SELECT to_regtype('int4'), to_regclass('m'), to_regclass('nope'), to_regnamespace('public'), to_regproc('nope'), to_regrole('root')
SELECT count(*), count(DISTINCT catcode) FROM pg_get_keywords()
SELECT count(*) > 100 FROM pg_show_all_settings()
SELECT (information_schema._pg_expandarray(ARRAY[5, 6])).n::int8
SELECT pg_postmaster_start_time() <= now(), txid_current() > 0, pg_total_relation_size('m') >= 0
SELECT usename, usesuper, rolconfig FROM pg_user JOIN pg_roles ON rolname = usename
SELECT column_name, udt_schema, is_identity, numeric_precision_radix FROM information_schema.columns WHERE table_name = 'm' ORDER BY ordinal_position
SELECT constraint_name, column_name FROM information_schema.key_column_usage WHERE table_name = 'm' ORDER BY ordinal_position
SELECT conkey, unnest(conkey) FROM pg_constraint WHERE conrelid = 'm'::regclass
SELECT p.proname FROM pg_type t JOIN pg_proc p ON p.oid = t.typinput WHERE t.typname = '_int4' AND t.typinput = 'array_in'::regproc

-- Settings
SET TIME ZONE INTERVAL '+05:30' HOUR TO MINUTE; SELECT min(time) FROM m
SET TIME ZONE INTERVAL '+00:00' HOUR TO MINUTE; SELECT min(time) FROM m
SET synchronize_seqscans = off; SHOW synchronize_seqscans
SET myapp."user" = 'ann'; SELECT current_setting('myapp.user'), current_setting('myapp.other', true)
SET nope = 1
SET datestyle = 'ISO, DMY'
SELECT '01/02/2024'::date, '01/02/24 10:00'::timestamp, TIMESTAMPTZ '13.02.2024 10:00', ('0' || n || '/02/2024')::date FROM m ORDER BY n
SELECT '02/13/2024'::date
INSERT INTO m (time, host) VALUES ('03/02/2024', 'd') RETURNING time
SELECT count(*), '01/02/2024'::date FROM m WHERE time > '01/02/2024'
SELECT count(*), '01/02/2024'::date FROM m WHERE time > '01/02/2024'
SET datestyle = 'ISO, MDY'
SELECT count(*), '01/02/2024'::date FROM m WHERE time > '01/02/2024'
SET datestyle = 'ISO, YMD'; SELECT '01/02/03'::date, '99-Jan-08'::date, 'Jan 8 1999'::date
