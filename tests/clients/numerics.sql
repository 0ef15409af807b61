-- One statement a line. numerics.py compares their types, rows and SQLSTATEs with PostgreSQL's.
CREATE TABLE n (id int PRIMARY KEY, x numeric, wide decimal(65, 30), price numeric(12, 2), tens numeric(4, -1), xs numeric[])
INSERT INTO n VALUES (1, 1.5, 1.5, 1.5, 15, '{1.0,2.50}'), (2, 1.50, '1e34', 2.25, 14, '{1,2.5}'), (3, -7, -0.1, 0, -5, '{}'), (4, 'NaN', 'NaN', NULL, NULL, '{NaN,NULL}'), (5, NULL, NULL, 10, 0, NULL), (6, 1e-45, 1 / 3.0, 1 / 3.0, 2.5::float8, ARRAY[1 / 3.0, 2])
SELECT * FROM n ORDER BY x, id DESC
INSERT INTO n (id, wide) VALUES (7, 1e35)
INSERT INTO n (id, wide) VALUES (7, 'Infinity')
INSERT INTO n (id, x) VALUES (7, '1.2.3')
SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'n'::regclass AND attnum > 0 ORDER BY attnum
SELECT x + price, x - id, x * wide, price / 3, x % 0.4, -x, abs(x), x * 2::float8, price * 1.19, price * price * price * price FROM n
SELECT round(x, 1), round(price, 1), round(price, 4), round(x, id), trunc(price, 1), ceil(price), floor(x), sign(x), round(price, -1), scale(x), min_scale(x), trim_scale(wide) FROM n
SELECT x::text, x::float8, x::numeric(50, 3), xs::text, xs::text::numeric[], xs::float8[], x || 'a', concat(x, xs), format('%s', x), array_to_string(xs, ';') FROM n
SELECT x::int, x::numeric(5, 0), interval '1 day' * x, to_char(x, '990.99'), to_char(x, '9.9EEEE'), to_timestamp(x), sin(x) FROM n WHERE id < 4
SELECT to_json(x), to_jsonb(xs), jsonb_build_object('a', x), row_to_json(n), ROW(x, xs)::text FROM n
SELECT coalesce(price, 0), coalesce(x, price), nullif(x, 1.500), greatest(x, price, 1), least(x, 2), CASE x WHEN 1.5 THEN 1 ELSE 2.00 END, x IS NULL FROM n
SELECT id, x = 1.500, x > price, x IN (1.5, -7), x BETWEEN 1 AND 1.5, x IS DISTINCT FROM price, x < 2::float8, x = '1.5', id < x FROM n
SELECT id, xs = '{1,2.500}', xs < '{1,2.6}', 1 = ANY (xs), x < ALL (xs), xs @> '{2.5}', xs || 1.25, array_remove(xs, 1), array_position(xs, 2.5), xs[1], xs[2:2] FROM n
SELECT id, unnest(xs) FROM n
SELECT trim_scale(x), count(*) FROM n GROUP BY x
SELECT trim_scale(x), grouping(x), count(*) FROM n GROUP BY ROLLUP (x)
SELECT price / 3, count(*) FROM n GROUP BY 1 HAVING price / 3 > 0.2 ORDER BY 1
SELECT DISTINCT x FROM n WHERE id > 1 ORDER BY x DESC
SELECT count(*) FROM (SELECT DISTINCT x, xs FROM n) t
SELECT DISTINCT ON (x) x, id FROM n ORDER BY x, id DESC
SELECT count(*) FROM (SELECT x FROM n UNION SELECT price FROM n) t
SELECT price FROM n INTERSECT SELECT x FROM n
SELECT trim_scale(x) FROM (SELECT x FROM n EXCEPT ALL SELECT price FROM n) t
SELECT a.id, b.id, x FROM n a JOIN n b USING (x)
SELECT a.x, b.x FROM n a FULL JOIN n b ON a.x = b.price
SELECT id FROM n WHERE x IN (SELECT price FROM n) OR price > (SELECT avg(price) FROM n)
SELECT id, (SELECT sum(b.x) FROM n b WHERE b.x = a.x) FROM n a
SELECT sum(x), avg(x), min(x), max(x), count(DISTINCT x), var_pop(x) FROM n
SELECT sum(x), avg(wide), variance(x), stddev(x), stddev_pop(id), var_samp(price), sum(price), avg(price), avg(id), sum(id::bigint), avg(DISTINCT x) FROM n WHERE id <> 4
SELECT sum(x), avg(price), max(x), stddev(id) FROM n WHERE id > 9
SELECT id % 2, sum(x), max(wide), array_agg(x ORDER BY x, id), json_agg(x ORDER BY id), sum(1 / price) FILTER (WHERE price > 0) FROM n GROUP BY 1
SELECT cardinality(array_agg(DISTINCT x)), percentile_cont(0.5) WITHIN GROUP (ORDER BY x), percentile_disc(0.1) WITHIN GROUP (ORDER BY x) FROM n WHERE id < 4
SELECT mode() WITHIN GROUP (ORDER BY x) = 1.5 FROM n
SELECT percentile_cont(ARRAY[0.25, 0.5]) WITHIN GROUP (ORDER BY id), percentile_disc(ARRAY[0.25, 0.5]) WITHIN GROUP (ORDER BY id) FROM n
SELECT id, sum(x) OVER w, avg(price) OVER w, min(wide) OVER w, variance(id) OVER w, lag(x) OVER w, lead(x, 1, 0) OVER w FROM n WINDOW w AS (ORDER BY id ROWS 1 PRECEDING)
SELECT id, rank() OVER (ORDER BY x), count(*) OVER (PARTITION BY x), sum(id) OVER (ORDER BY x) FROM n
WITH RECURSIVE r (i, v) AS (SELECT 1, 100.0 UNION ALL SELECT i + 1, v * 1.05 FROM r WHERE i < 25) SELECT * FROM r
SELECT g, generate_series(1.0, 2) FROM generate_series(0, 1, 0.25) g
SELECT 1e131071 * 10
SELECT 1.0 / 0
SELECT 'NaN'::numeric::int
SELECT factorial(30), 0.1::float8::numeric, 1.005::float8::numeric(4, 2), width_bucket(5.35, 0.024, 10.06, 5), extract(epoch FROM interval '1 s') / 3
CREATE VIEW thirds AS SELECT id, x / 3 AS third FROM n
CREATE TABLE copied AS SELECT * FROM thirds
SELECT * FROM copied JOIN thirds USING (id)
UPDATE n SET x = x * 1.10, price = price / 7, wide = wide / 7 WHERE x = 1.5 RETURNING *
ALTER TABLE n ALTER price TYPE numeric, ADD fee numeric DEFAULT 0.50 CHECK (fee > 0.1)
SELECT price, fee FROM n
INSERT INTO n (id, fee) VALUES (8, 0.10)
CREATE TABLE texts AS SELECT '0.123456789012345678' AS t
ALTER TABLE texts ALTER t TYPE numeric USING t::numeric
SELECT t, quote_literal(t), array_replace(ARRAY[t, 2.0], 2, 3.50) FROM texts
CREATE TABLE keyed (k numeric PRIMARY KEY, parent numeric REFERENCES keyed)
INSERT INTO keyed VALUES (1.0, NULL), (-2.5, 1.00), (10, 1), (9.99, 10)
INSERT INTO keyed VALUES (1.000)
INSERT INTO keyed VALUES (1.000) ON CONFLICT (k) DO UPDATE SET parent = excluded.k RETURNING *
SELECT k FROM keyed WHERE k >= 1.00 AND k < 10 ORDER BY k DESC LIMIT 5
DELETE FROM keyed WHERE k = -2.50 RETURNING k
CREATE TEMP TABLE scratch (x numeric, whole int)
INSERT INTO scratch VALUES (1.50, 7 / 2.0), (2, 1)
SELECT * FROM scratch
CREATE TABLE readings (time timestamptz NOT NULL, wide decimal(65, 30), near float8)
INSERT INTO readings VALUES ('2026-01-01Z', 10.000000000000000000000000000001, 1 / 4.0), ('2026-01-02Z', 9, 2)
INSERT INTO readings SELECT '2026-01-03Z', avg(wide), avg(wide) FROM readings
SELECT min(wide), max(wide), sum(wide), sum(near) FROM readings WHERE wide >= 9
