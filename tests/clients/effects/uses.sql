CREATE SCHEMA u1; SET search_path = u1; CREATE TABLE t (id int PRIMARY KEY, a int, b text); INSERT INTO t VALUES (1, 2, 'x')
CREATE FUNCTION f(n bigint) RETURNS text RETURN 'old'; CREATE VIEW calls AS SELECT f(a), f(n => id) AS named FROM t GROUP BY f(a), id
CREATE VIEW listed AS SELECT * FROM f(1); CREATE TABLE d (id int PRIMARY KEY, s text DEFAULT f(1))
ALTER TABLE t RENAME a TO z
CREATE FUNCTION f(n int) RETURNS text RETURN 'new'

SET search_path = u1
SELECT *, f(1) FROM calls, listed
INSERT INTO d VALUES (1) RETURNING s
DROP FUNCTION f(bigint)
DROP FUNCTION f(int)
CREATE VIEW alike AS SELECT f(id) FROM t UNION ALL SELECT f(id) FROM (SELECT 1::bigint AS id) AS wide
BEGIN; CREATE FUNCTION f(n bigint, m int DEFAULT 0) RETURNS text RETURN 'new'
TABLE alike
ROLLBACK; DROP VIEW alike
CREATE VIEW grouped AS SELECT id, b FROM t GROUP BY id; CREATE VIEW above AS TABLE grouped
ALTER TABLE t DROP CONSTRAINT t_pkey
SELECT refclassid::regclass::text, refobjsubid FROM pg_depend d JOIN pg_rewrite r ON r.oid = objid AND classid = 'pg_rewrite'::regclass WHERE ev_class = 'grouped'::regclass AND refobjid <> ev_class ORDER BY 1, 2
ALTER TABLE t DROP CONSTRAINT t_pkey CASCADE
SELECT viewname FROM pg_views WHERE schemaname = 'u1' ORDER BY 1
CREATE TABLE air (time timestamptz, site text, v float8, PRIMARY KEY (time, site)) USING series; CREATE VIEW one AS SELECT 1 AS n
CREATE VIEW named AS SELECT 'd'::regclass::text AS a, 'air'::regclass::text AS b, (regclass 'one')::text AS c
CREATE FUNCTION rows_of() RETURNS SETOF d LANGUAGE sql AS $$SELECT 7, 'y'$$
ALTER TABLE d RENAME TO "D.2"; ALTER TABLE air RENAME TO wind; ALTER VIEW one RENAME TO two
SELECT * FROM named, rows_of()
DROP TABLE wind
DROP VIEW two
DROP TABLE "D.2" CASCADE
SELECT to_regclass('named'), (SELECT count(*) FROM pg_proc WHERE proname = 'rows_of')
CREATE VIEW joined AS SELECT count(*) FROM t JOIN t AS o USING (b)
ALTER TABLE t DROP b

SET search_path = u1; CREATE TYPE tone AS ENUM ('low', 'high'); CREATE SEQUENCE numbers
CREATE TABLE c (id int PRIMARY KEY, s text CONSTRAINT known CHECK (s::tone < 'high'), code text DEFAULT 'C' || nextval('numbers'))
DROP TYPE tone
ALTER TABLE c ADD g boolean GENERATED ALWAYS AS (id > 0 AND 'low'::tone < 'high') STORED, ADD first text DEFAULT 'low'::tone::text
CREATE INDEX some_rows ON c (id) WHERE 'low'::tone < 'high'; CREATE VIEW of_g AS SELECT g FROM c
CREATE FUNCTION louder(x tone DEFAULT 'low'::tone) RETURNS tone[] LANGUAGE sql AS 'SELECT ARRAY[x]'
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'
CREATE TRIGGER quiet BEFORE INSERT ON c FOR EACH ROW WHEN (NEW.s::tone = 'low') EXECUTE FUNCTION pass()
CREATE VIEW tones AS SELECT 'high'::tone::text AS a, louder()::text AS b, nextval('numbers') AS n, m::text, pg_relation_size('c') >= 0 AS sized FROM json_to_record('{"m": "low"}') AS j (m tone)
BEGIN; ALTER TYPE tone RENAME TO gone; ROLLBACK
ALTER TYPE tone RENAME TO pitch; ALTER SEQUENCE numbers RENAME TO tickets; CREATE TYPE tone AS ENUM ('other')
INSERT INTO c (id, s) VALUES (1, 'low') RETURNING *
INSERT INTO c (id, s) VALUES (2, 'high')
TABLE tones
DROP TYPE tone
CREATE VIEW public.outside AS SELECT u1.t.id, u1.two.* FROM u1.t, u1.two; CREATE TEMP VIEW own AS TABLE calls
ALTER SCHEMA u1 RENAME TO public
ALTER SCHEMA u1 RENAME TO "U 2"
SET search_path = "U 2", public
SELECT * FROM tones, outside, own
INSERT INTO c (id, s) VALUES (3, 'low') RETURNING *
DROP VIEW own

SET search_path = "U 2"
DROP SEQUENCE tickets
DROP FUNCTION pass
DROP TYPE pitch CASCADE
INSERT INTO c VALUES (4, 'any', '') RETURNING *
SELECT to_regclass('some_rows'), to_regclass('tones'), to_regclass('of_g'), (SELECT count(*) FROM pg_proc WHERE proname = 'louder')
DROP FUNCTION pass
CREATE TABLE public.coded (id int PRIMARY KEY, code text DEFAULT 'C' || nextval('tickets'))
DROP SCHEMA "U 2" CASCADE
INSERT INTO public.coded VALUES (1) RETURNING *, to_regclass('public.outside')

CREATE SCHEMA here; CREATE SCHEMA there; SET search_path = here; CREATE TYPE size AS ENUM ('s', 'l'); CREATE SEQUENCE n
CREATE TABLE tree (id serial PRIMARY KEY, up int REFERENCES tree, name text UNIQUE CHECK (name::size <= 'l'), k int GENERATED ALWAYS AS IDENTITY)
INSERT INTO tree (name) VALUES ('s'); ALTER TABLE tree ADD late int DEFAULT 5; COMMENT ON TABLE tree IS 'kept'
CREATE TABLE air (time timestamptz, site text, v float8, PRIMARY KEY (time, site)) USING series; INSERT INTO air VALUES ('2026-01-01', 'a', 1)
CREATE FUNCTION g(bigint) RETURNS int RETURN 1; CREATE FUNCTION there.g(int) RETURNS int RETURN 2
CREATE VIEW low AS SELECT here.tree.name, v, g(id), 'l'::size::text AS size FROM tree, air; CREATE VIEW top AS SELECT *, nextval('n') FROM low
TABLE top
ALTER TABLE air RENAME TO wind
BEGIN; INSERT INTO tree (name) VALUES ('l'); ALTER TABLE tree SET SCHEMA there
SELECT count(*) FROM there.tree
ROLLBACK; SELECT setval('tree_id_seq', 10), setval('tree_k_seq', 20)
ALTER TABLE tree SET SCHEMA there
ALTER TABLE wind SET SCHEMA there
ALTER VIEW low SET SCHEMA there
ALTER SEQUENCE n SET SCHEMA there
ALTER TYPE size SET SCHEMA there
ALTER FUNCTION g(bigint) SET SCHEMA there
ALTER TABLE IF EXISTS tree SET SCHEMA there
ALTER TABLE tree SET SCHEMA there
ALTER VIEW top SET SCHEMA nowhere
ALTER VIEW top SET SCHEMA pg_temp
ALTER SEQUENCE top SET SCHEMA there
CREATE TABLE low (id int PRIMARY KEY)
ALTER TABLE low SET SCHEMA there

TABLE here.top
DROP TABLE there.wind
ALTER TABLE there.tree DROP name
DROP SCHEMA here CASCADE
INSERT INTO there.tree (up, name) VALUES (1, 'l') RETURNING *
INSERT INTO there.tree (name) VALUES ('s')
INSERT INTO there.tree (up) VALUES (99)
SELECT *, obj_description('there.tree'::regclass), pg_get_serial_sequence('there.tree', 'id') FROM there.tree WHERE name = 's'
DROP SCHEMA there CASCADE
