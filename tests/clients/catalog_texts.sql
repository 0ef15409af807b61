-- The objects whose texts catalog_texts.py compares. A line is a statement; a query becomes a view.
-- One that begins with ~ is spelled otherwise than by PostgreSQL, so only its meaning is compared.
CREATE TYPE mood AS ENUM ('sad', 'glad')
CREATE TABLE users (id int PRIMARY KEY, name varchar(20), note text, born date, seen timestamptz, score numeric(8, 2), weight float8, active bool, tags text[], doc jsonb, mood mood, code char(3), "Key" uuid)
CREATE TABLE orders (id bigint PRIMARY KEY, user_id int, total numeric, placed timestamp, state varchar(10), n smallint)
CREATE TABLE pairs (id int PRIMARY KEY, n int)
INSERT INTO users VALUES (1, 'ann', 'a%b', '1990-01-02', '2026-01-01 10:00Z', 1.5, 60.5, true, '{a,b}', '{"a": {"b": 1}}', 'glad', 'ab', NULL), (2, 'bob', NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, 'sad', NULL, NULL)
INSERT INTO orders VALUES (1, 1, 10.25, '2026-02-01', 'new', 1), (2, 1, 3, '2026-02-03', 'paid', 2), (3, NULL, NULL, NULL, NULL, NULL)
INSERT INTO pairs VALUES (1, 2), (2, 1), (4, NULL)
CREATE FUNCTION twice(x bigint, y text DEFAULT 'a', z numeric DEFAULT 1 + 2) RETURNS bigint LANGUAGE sql AS 'SELECT x * 2'
SELECT * FROM pairs WHERE id > 1 AND n < 3 AND (n = 1 OR NOT id = 2) AND (id > 0 AND n > 0)
SELECT 1, -1 a, 1.50 b, -1.5 c, 1e3 d, 3000000000 e, 'it''s\' f, NULL g, true h, 1::bigint i, '1'::int j, 1.5::numeric(4, 1) k, 'a'::varchar(3) l, NULL::int m, '1.5'::numeric(4, 2) n, 'a'::char o, .5 p, 1::int q, '1'::float8 r, NULL::varchar(2) s, 1.5::float8 t, '2'::numeric u
SELECT date '2026-1-2' a, '2026-01-02'::timestamptz b, interval '90 minutes' c, '{1, 2}'::int[] d, '{"b":1,"a":2}'::jsonb e, 'yes'::bool f, time '1:02' g, 'ab'::bytea h, 'users'::regclass::text i, interval '1' day j
SELECT name || '!' a, lower(name), name = 'ann' b, score > 1 c, weight * 2 d, id + 0.5 e, mood = 'sad' f, code = 'ab' g, -id h, -(id + 1) i, (id + 1)::text j, id || note k, lower(note)::varchar(3) l, name::varchar m, score::numeric n, (id + 1) * weight o, id::text::int p FROM users
SELECT name IN ('a', 'b') a, id NOT IN (1, 2) b, id IN (1) c, id IN (1, 2, length(note)) d, score IN (1, 2.5) e, mood IN ('sad', 'glad') f, note = ANY (tags) g, id = ANY ('{1,2}') h, id BETWEEN 1 AND 2 i, id NOT BETWEEN 1 AND 2 j, name LIKE 'a%' k, note NOT ILIKE 'a%' l, note ~ ('a' || '%') m FROM users
SELECT note IS NULL a, id + 1 IS NOT NULL b, active IS NOT TRUE c, name IS DISTINCT FROM 'a' d, id IS NOT DISTINCT FROM 1 e, (id > 1) = active f, NOT (active AND id > 1) g, (note IS NULL) = active h, NOT NOT active i, (id > 1 OR active) IS TRUE j, note || 'a' || 'b' k, id + 1 > 2 l, id % 2 * 3 - (id - 1) m, (note COLLATE "C") < 'b' n FROM users WHERE id IN (1, 2) AND id BETWEEN 0 AND 5 AND note IS NULL OR active IS TRUE OR id IS DISTINCT FROM 3
SELECT CASE WHEN active THEN 1 WHEN id > 1 THEN 2.5 END a, CASE name WHEN 'ann' THEN 'x' ELSE CASE WHEN active THEN note END END b, 1 + CASE WHEN active THEN 1 ELSE 0 END c, coalesce(name, 'none') d, nullif(name, '') e, greatest(id, score, 0) f, coalesce(id > 1 AND active, false) g FROM users WHERE CASE WHEN active THEN true ELSE false END ORDER BY CASE WHEN active THEN 1 END
SELECT extract(year FROM born) a, date_trunc('day', seen) b, seen AT TIME ZONE 'UTC' c, substring(name FROM 1 FOR 2) d, substring(note, 2) e, trim(name) f, trim(LEADING 'a' FROM note) g, position('a' IN name) h, overlay(note PLACING 'x' FROM 1) i, ceil(weight) j, born < current_date k, seen < now() - interval '1 day' l, concat(name, ' ', id) m, left(name, 1) n, round(weight::numeric, 1) o, make_interval(days => id) p, twice(id) q, date(seen) r, substr(name, 1) s, seen < current_timestamp(2) t, (seen + '1 day') AT TIME ZONE name IS NULL AND false u FROM users
SELECT doc -> 'a' ->> 'b' a, (doc #>> '{a,b}')::int b, doc @> '{"a":1}' c, tags[1] d, tags[1:2] e, (tags || 'c'::text)[id] f, ARRAY[id, 2.5] g, ARRAY[]::text[] h, ARRAY[1, 2]::bigint[] i, ARRAY[[1], [2]] j, jsonb_build_object('id', id) k, "Key", (id, name) = (1, 'ann') l, (id, name) < (1, 'b') m FROM users
SELECT to_json(p) a, to_json(ROW(id, 'a'::text)) b, count(p.*) FROM pairs p GROUP BY id, p.*
SELECT u.name, count(*), sum(o.total) FILTER (WHERE o.n > 1) s, string_agg(DISTINCT state, ',' ORDER BY state) t, percentile_cont(0.5) WITHIN GROUP (ORDER BY n) p, array_agg(n ORDER BY n + 1 DESC) a FROM users u LEFT JOIN orders o ON o.user_id = u.id AND n > 0 GROUP BY 1 HAVING count(*) > 0 ORDER BY 2 DESC NULLS LAST, name NULLS FIRST LIMIT 5 OFFSET 0
SELECT DISTINCT ON (id + 1, n) id + 1 AS next, n, 1 AS one FROM pairs ORDER BY next, n, one, abs(n), n::text, coalesce(n, 0) FETCH FIRST 2 ROWS ONLY
SELECT DISTINCT id, n, grouping(id, n) FROM pairs GROUP BY GROUPING SETS ((id, n), id, ()), ROLLUP (id, (id, n)), CUBE (n, id + 1)
SELECT rank() OVER w, sum(n) OVER (w ROWS 1 PRECEDING EXCLUDE TIES) a, count(*) OVER () b, lag(n, 1, 0) OVER (PARTITION BY id + 1 ORDER BY n DESC RANGE BETWEEN 1 PRECEDING AND UNBOUNDED FOLLOWING) c, max(n) OVER (ORDER BY id) d FROM pairs WINDOW w AS (ORDER BY id), v AS (PARTITION BY n)
SELECT id, u.name FROM users u JOIN pairs USING (id) CROSS JOIN (SELECT 1 AS one) s, LATERAL (SELECT total FROM orders WHERE user_id = u.id LIMIT 0) l
SELECT * FROM pairs FULL JOIN (SELECT id, total FROM orders) o USING (id) NATURAL LEFT JOIN pairs p (id, m)
SELECT j.* FROM (pairs a JOIN (pairs b JOIN pairs c USING (id, n)) ON a.id = b.n) j (w, x)
SELECT id, (SELECT max(n) FROM pairs) a, ARRAY(SELECT n FROM pairs p WHERE p.id = pairs.id) b, 1 + (SELECT 1) c FROM pairs WHERE EXISTS (SELECT 1 FROM orders WHERE n = pairs.n) AND id NOT IN (SELECT n + 5 FROM pairs WHERE n > 0) OR id > ALL (SELECT total FROM orders) OR (id, n) IN (VALUES (1, 2)) OR NOT EXISTS (SELECT * FROM pairs)
SELECT id, 'a' AS kind FROM pairs UNION SELECT id + 1, state FROM orders UNION SELECT NULL, 'c' UNION ALL (SELECT n, 'd' FROM pairs ORDER BY 1 LIMIT 1) EXCEPT (SELECT 1, 'a' INTERSECT SELECT 2, 'b') ORDER BY kind, 1 DESC LIMIT 9
SELECT * FROM ((SELECT 1 UNION SELECT 2) INTERSECT (SELECT id FROM pairs UNION ALL VALUES (3))) s (x)
WITH RECURSIVE a AS MATERIALIZED (SELECT id FROM pairs), r (n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM r WHERE n < 3) SELECT * FROM a, r, (WITH b AS (SELECT 1 AS z) SELECT z FROM b) s
WITH RECURSIVE r AS (SELECT * FROM pairs UNION ALL SELECT p.* FROM pairs p JOIN r ON p.id = r.n) SEARCH BREADTH FIRST BY id SET place CYCLE id SET again TO 'y' DEFAULT 'n' USING way SELECT id, again FROM r
VALUES (1, 'a'), (2.5, NULL)
SELECT g, t, e.key, o, generate_series, r.a FROM users, generate_series(1, 2) g, unnest(tags) WITH ORDINALITY x (t, o), jsonb_each(doc) e, generate_series(1, id), jsonb_to_record(doc) r (a jsonb)
SELECT relname FROM pg_class c WHERE relname = 'pairs' AND relkind = 'r' AND oid > 0
SELECT jsonb_extract_path_text(doc, 'a', 'b'), note = ANY ((SELECT tags)::text[]) a, note IS DISTINCT FROM NULL b, code || 'x' c, code IN ('ab', 'c') d, born + 1 < seen e, mood > 'sad' f FROM users
SELECT date_trunc('month', placed)::date AS month, state, round(avg(total), 2), sum(n) / count(*) AS mean FROM orders GROUP BY month, state ORDER BY 1
CREATE VIEW named (key, document, feeling, label) AS SELECT id, doc, mood, name FROM users
SELECT document ->> 'a' AS a, * FROM named WHERE feeling > 'sad' AND label <> ''
CREATE VIEW typed AS SELECT *, score / 3 AS third, ARRAY[mood] AS moods FROM users
SELECT (id, name) IN ((1, 'ann'), (2, 'x')) a, note LIKE ANY (ARRAY['a%']) b, note NOT ILIKE ALL (ARRAY['a%']) c, doc @? '$.a' d, seen < '9999-1-1' e FROM users
~SELECT to_json(r) FROM pairs p FULL JOIN pairs q USING (id), pairs r
CREATE VIEW rows_named (a, b) AS VALUES (1, 2)
CREATE SCHEMA elsewhere
CREATE TABLE elsewhere.pairs (id int PRIMARY KEY, "order" text)
WITH pairs AS (SELECT 7 AS id) SELECT new.id, "order" FROM pairs new LEFT JOIN elsewhere.pairs ON true
CREATE TABLE before (id int PRIMARY KEY, a int)
INSERT INTO before VALUES (1, 5)
SELECT * FROM before NATURAL JOIN pairs
SELECT a, n FROM (SELECT a, n FROM before, pairs) s
ALTER TABLE before RENAME a TO b
ALTER TABLE before ADD n int
ALTER TABLE before RENAME TO after
~SELECT note NOT ILIKE 'a!%%' ESCAPE '!' a, note SIMILAR TO 'a%' b, jsonb_build_object('n', NULL) c FROM users ORDER BY id FETCH FIRST 1 ROWS WITH TIES
~SELECT note ~ 'a' || '%' a, -2 ^ 2 b FROM users
~SELECT (NOT active) IN (SELECT true UNION SELECT false) FROM users
~SELECT id AS a, p.n AS id FROM pairs p FULL JOIN pairs q USING (id) ORDER BY 1 LIMIT 1
~WITH pairs AS (SELECT 7 AS id) SELECT id FROM public.pairs
~SELECT p::text, (p).n FROM pairs p
CREATE TABLE items (id int PRIMARY KEY CHECK (id BETWEEN 1 AND 9), kind varchar(5) DEFAULT 'a' CHECK (kind IN ('a', 'b')), price numeric(8, 2) DEFAULT 0 CHECK (price >= 0 AND price < 99.5), rate float8 DEFAULT -1.5 CHECK (rate <> 0.1), mood mood DEFAULT 'sad' CHECK (mood < 'glad' OR id > 2), moods mood[] DEFAULT ARRAY['sad']::public.mood[], tags text[] DEFAULT ARRAY['a', 'b'], doc jsonb DEFAULT '{"b":1}' CHECK (doc ? 'b'), due timestamptz DEFAULT '2026-01-01' CHECK (due > '2020-01-01'), span interval DEFAULT interval '2 hours', title text DEFAULT upper('a') || 'b' CHECK (title LIKE 'A%' AND length(trim(title)) > 0), double numeric GENERATED ALWAYS AS (price * 2) STORED, label text GENERATED ALWAYS AS (CASE WHEN id > 1 THEN kind || '!' END) STORED, share numeric DEFAULT '0.5')
ALTER TABLE items ADD CONSTRAINT later CHECK (kind <> '') NOT VALID
CREATE UNIQUE INDEX by_kind ON items (lower(kind) DESC, (id + 1), (doc ->> 'b'), coalesce(kind, ''), (id::bigint)) INCLUDE (price) WHERE kind <> 'x' AND price > 1
CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'
CREATE TRIGGER changed BEFORE UPDATE OF kind ON items FOR EACH ROW WHEN (OLD.kind <> NEW.kind AND NEW.price > 0) EXECUTE FUNCTION keep()
CREATE TRIGGER differs AFTER UPDATE ON items FOR EACH ROW WHEN (OLD.* IS DISTINCT FROM NEW.*) EXECUTE FUNCTION keep()
