-- Statements that give the same rows, tags and SQLSTATEs in PostgreSQL mode as on PostgreSQL; one in a line.

-- Nothing is guessed.
CREATE TABLE post (id bigint, likes bigint)
INSERT INTO post VALUES (1541815603606036480, 7)
SELECT * FROM post
ALTER TABLE post ADD COLUMN time timestamptz
CREATE TABLE holiday (day text, name text)
INSERT INTO holiday VALUES ('2026-01-06', 'Epiphany'), ('2026-01-06', 'Armenian Christmas')
SELECT * FROM holiday ORDER BY name
CREATE TABLE item (time timestamp PRIMARY KEY, v smallint)
INSERT INTO item VALUES ('2026-01-01', 1)
INSERT INTO item VALUES ('2026-01-01', 2)
ALTER TABLE item ALTER COLUMN v TYPE float8
CREATE TABLE copied AS SELECT * FROM item
INSERT INTO copied VALUES (NULL, 3)
SELECT * FROM copied ORDER BY v
CREATE TABLE ticks (time bigint, owner text, PRIMARY KEY (time, owner))
ALTER TABLE ticks RENAME owner TO keeper
ALTER TABLE ticks RENAME COLUMN keeper TO owner
ALTER TABLE ticks RENAME COLUMN owner TO keeper

-- Schemas and settings
SHOW search_path
CREATE SCHEMA other
CREATE SCHEMA other
CREATE SCHEMA pg_other
SET SCHEMA 'other'
SELECT current_schema()
RESET search_path
CREATE EXTENSION btree_gist
DROP EXTENSION btree_gist

-- Roles
CREATE ROLE app NOSUPERUSER NOCREATEDB NOCREATEROLE INHERIT LOGIN
CREATE ROLE app
CREATE ROLE pg_own
CREATE ROLE team CONNECTION LIMIT 3 VALID UNTIL '2100-01-01' ROLE app
GRANT app TO team
GRANT pg_monitor TO app
ALTER ROLE app SET search_path = a, "B"
ALTER ROLE app SET no_such_setting = 1
COMMENT ON ROLE team IS 'all of us'
SELECT rolname, rolcanlogin, rolconnlimit, rolvaliduntil, rolconfig, shobj_description(oid, 'pg_authid') FROM pg_roles WHERE rolname IN ('app', 'team') ORDER BY 1
SELECT pg_has_role('app', 'team', 'member'), pg_has_role('team', 'app', 'usage'), pg_has_role('app', 'pg_read_all_stats', 'usage')
DO $$ BEGIN CREATE ROLE team; EXCEPTION WHEN duplicate_object THEN GRANT SELECT ON post TO team WITH GRANT OPTION; END $$
SELECT grantee, privilege_type, is_grantable FROM information_schema.table_privileges WHERE table_name = 'post' AND grantee = 'team'
SELECT privilege_type, is_grantable FROM pg_class, aclexplode(relacl) WHERE relname = 'post' AND grantee <> relowner
GRANT EXECUTE ON post TO team
CREATE SCHEMA AUTHORIZATION app
SET SESSION AUTHORIZATION app
SELECT current_user, session_user, current_schema(), current_setting('is_superuser')
CREATE TYPE mood AS ENUM ('calm')
CREATE TABLE diary (id serial PRIMARY KEY, feeling mood, before int REFERENCES diary, CHECK (id > 0))
CREATE VIEW calm AS SELECT id FROM diary
CREATE FUNCTION days() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM diary'
SELECT count(*) FROM pg_authid
SET ROLE root
SET ROLE team
SELECT current_user, session_user, count(*) FROM post
SELECT * FROM app.diary
RESET SESSION AUTHORIZATION
SELECT current_user, tableowner FROM pg_tables WHERE tablename = 'diary'
DROP ROLE app
DROP OWNED BY app, team
DROP ROLE team
SELECT count(*) FROM pg_namespace WHERE nspname = 'app'

-- A view lends only its own rows and columns.
CREATE TABLE secret (id int, pin int)
INSERT INTO secret VALUES (1, 11), (2, 22)
CREATE VIEW open AS SELECT id FROM secret WHERE id = 1
GRANT ALL ON open TO app
SET ROLE app
UPDATE open SET id = pin
UPDATE open SET id = 1 RETURNING pin
UPDATE open o SET id = (SELECT max(s.pin) FROM secret s)
DELETE FROM open RETURNING *
RESET ROLE
SELECT * FROM secret

-- Temporary relations have owners and grants.
CREATE TEMP TABLE draft (k serial, v int); CREATE TEMP VIEW drafts AS SELECT v FROM draft
SET ROLE app
SELECT * FROM draft
SELECT * FROM drafts
INSERT INTO draft VALUES (1, 1)
DELETE FROM draft
TRUNCATE draft
SELECT nextval('draft_k_seq')
ALTER TABLE draft ADD w int
DROP VIEW drafts
DROP TABLE draft CASCADE
CREATE TEMP TABLE jotted (k serial PRIMARY KEY, v int); CREATE INDEX ON jotted (v); INSERT INTO jotted (v) VALUES (1)
ALTER TABLE jotted ALTER v TYPE text; ALTER TABLE jotted RENAME TO noted; COMMENT ON TABLE noted IS 'own'
CREATE TEMP VIEW noted_view AS SELECT * FROM noted; UPDATE noted_view SET v = 'a'
CREATE TEMP TABLE brief ON COMMIT DROP AS SELECT * FROM noted_view; INSERT INTO noted (v) SELECT v FROM brief
SELECT *, has_table_privilege('draft', 'SELECT') FROM noted ORDER BY k FOR UPDATE
CREATE FUNCTION pg_temp.one() RETURNS int LANGUAGE sql AS 'SELECT 1'; DROP FUNCTION pg_temp.one()
DROP TABLE noted CASCADE
RESET ROLE; GRANT SELECT ON drafts TO app; GRANT INSERT ON draft TO app
BEGIN; GRANT SELECT ON draft TO app; ROLLBACK
SET ROLE app
INSERT INTO draft VALUES (1, 1)
INSERT INTO draft (v) VALUES (2)
SELECT * FROM drafts
SELECT * FROM draft
RESET ROLE; DROP VIEW drafts; ALTER TABLE draft OWNER TO app; SET ROLE app
INSERT INTO draft (v) VALUES (2) RETURNING *
SELECT tableowner FROM pg_tables WHERE tablename = 'draft'
DISCARD TEMP; RESET ROLE

-- SECURITY DEFINER and SET end with their function, also after an error.
CREATE FUNCTION pins(n int) RETURNS text SECURITY DEFINER SET search_path = public, other SET TimeZone TO 'Asia/Tokyo' LANGUAGE plpgsql AS $$ BEGIN INSERT INTO secret VALUES (3, 3); RETURN concat_ws(' ', current_user, current_setting('timezone'), 1 / n); END $$
CREATE FUNCTION climb() RETURNS text SECURITY DEFINER LANGUAGE sql AS $$ SELECT set_config('role', 'none', false) $$
SET ROLE app
SELECT pins(1), current_user
SELECT pins(0)
SELECT climb()
SELECT current_user, current_setting('timezone'), current_setting('search_path')
SELECT * FROM secret
RESET ROLE
COMMENT ON FUNCTION pins(int) IS 'for the app'
ALTER FUNCTION pins(int) OWNER TO app
REVOKE ALL ON FUNCTION pins FROM PUBLIC
ALTER FUNCTION pins(int) RESET TimeZone
ALTER FUNCTION pins(int) SET SCHEMA other
SELECT prosecdef, proconfig, proacl::text, obj_description(oid, 'pg_proc') FROM pg_proc WHERE proname = 'pins'
SELECT other.pins(1)

-- Procedures
CREATE TABLE log (n int PRIMARY KEY)
CREATE PROCEDURE fill(most int) LANGUAGE plpgsql AS $$ BEGIN FOR i IN 1..most LOOP INSERT INTO log VALUES (i); IF i % 2 = 0 THEN COMMIT; ELSE ROLLBACK; END IF; END LOOP; INSERT INTO log VALUES (100); PERFORM 1 / (most - 5); END $$
CALL fill(5)
SELECT * FROM log ORDER BY n
CREATE OR REPLACE PROCEDURE tidy(job int DEFAULT 0, config jsonb DEFAULT NULL) LANGUAGE sql AS 'DELETE FROM log'
CALL public.tidy(config => '{}')
BEGIN
CALL fill(2)
ROLLBACK
DO $$ BEGIN CALL fill(2); COMMIT; DELETE FROM log; RAISE 'late'; END $$
SELECT * FROM log ORDER BY n
DO $$ BEGIN COMMIT; EXCEPTION WHEN division_by_zero THEN NULL; END $$
CREATE FUNCTION fills() RETURNS int LANGUAGE plpgsql AS $$ BEGIN CALL fill(1); RETURN 1; END $$
SELECT fills()
SELECT tidy()
CALL fills()
CALL missing(1)
CREATE PROCEDURE split(n int, OUT half int, INOUT rest int) LANGUAGE plpgsql AS $$ BEGIN half := n / 2; rest := rest + n % 2; END $$
CALL split(7, NULL, 10)
DO $$ DECLARE a int; b int := 1; BEGIN CALL split(61, a, b); INSERT INTO log VALUES (a + b); END $$
SELECT * FROM log ORDER BY n
SELECT proname, prokind FROM pg_proc WHERE proname IN ('fill', 'fills') ORDER BY 1
DROP PROCEDURE tidy

-- Functions
CREATE FUNCTION twice(int) RETURNS int LANGUAGE plpgsql AS 'DECLARE n ALIAS FOR $1; BEGIN n := 2 * n; RETURN $1; END'
SELECT twice(4)
CREATE FUNCTION joined(glue text, VARIADIC parts text[]) RETURNS text LANGUAGE sql AS 'SELECT array_to_string(parts, glue)'
SELECT joined('-', 'a'), joined('-', 'a', name, NULL) FROM holiday ORDER BY 2
SELECT joined('-')
SELECT joined('-', 1)
CREATE FUNCTION head(anyarray, otherwise anyelement) RETURNS anyelement LANGUAGE sql AS 'SELECT coalesce($1[1], otherwise)'
SELECT head(ARRAY[3, 4], 0), head('{}'::date[], '2026-01-01'), head(ARRAY['a'], 'b'), head(ARRAY[1.50], 2.0)
SELECT head(1, 1)
CREATE FUNCTION make(name text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN EXECUTE format('CREATE TABLE %I (LIKE log)', name); EXECUTE format('CREATE INDEX ON %I (n)', name); END $$
SELECT make(name) FROM holiday
SELECT make('undone'), make('undone')
SELECT to_regclass('undone'), count(*) FROM "Epiphany"
CREATE FUNCTION route() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN IF NEW.n = 0 THEN CREATE INDEX ON log (n); END IF; PERFORM make('routed'); EXECUTE 'INSERT INTO routed SELECT $1.n' USING NEW; RETURN NULL; END $$
CREATE TRIGGER route BEFORE INSERT ON log FOR EACH ROW EXECUTE FUNCTION route()
INSERT INTO log VALUES (0)
INSERT INTO log VALUES (9)
SELECT * FROM routed
DO $$ BEGIN LOCK TABLE log IN SHARE UPDATE EXCLUSIVE MODE; LOCK log; LOCK log; DELETE FROM log; END $$
LOCK log

-- A trigger follows its function, which may be in another schema.
RESET ROLE
CREATE SCHEMA hooks
CREATE TABLE stamped (n integer, place text)
CREATE FUNCTION hooks.stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.place := TG_TABLE_SCHEMA; RETURN NEW; END'
CREATE TRIGGER stamp BEFORE INSERT ON stamped FOR EACH ROW EXECUTE FUNCTION hooks.stamp()
INSERT INTO stamped VALUES (1) RETURNING *
DROP FUNCTION hooks.stamp
ALTER SCHEMA hooks RENAME TO callbacks
INSERT INTO stamped VALUES (2) RETURNING *
SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgname = 'stamp'
DROP SCHEMA callbacks CASCADE
INSERT INTO stamped VALUES (3) RETURNING *
DROP PROCEDURE twice(int)
DROP FUNCTION fill(int)
DROP ROUTINE fill

-- The action of a foreign key runs as the owner of its table.
CREATE TABLE kinds (id integer PRIMARY KEY)
CREATE TABLE things (kind integer REFERENCES kinds ON UPDATE CASCADE ON DELETE SET NULL, who text)
CREATE FUNCTION sign_it() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.who := current_user; RETURN NEW; END'
INSERT INTO kinds VALUES (1)
INSERT INTO things VALUES (1)
CREATE TRIGGER signed BEFORE UPDATE ON things FOR EACH ROW EXECUTE FUNCTION sign_it()
ALTER TABLE things OWNER TO app
UPDATE kinds SET id = 2
SELECT *, current_user::text FROM things
DROP TABLE things, kinds
DROP FUNCTION sign_it

-- What job queues and monitors compute.
SELECT ('x' || md5(n::text))::bit(64)::bigint, ('x' || md5(n::text))::bit(32)::int, ('x' || n)::bit(7)::int FROM generate_series(1, 9) n ORDER BY n
SELECT 'xff'::text::bit(32)::bigint, '101'::bit(4)::int, NULL::text::bit(8)::int
SELECT 'xg'::text::bit(8)::int
SELECT pg_wal_lsn_diff('1/A', pg_lsn('0/FF')), pg_database_size('postgres') >= 0
CREATE TABLE old_style (n integer) WITH (oids = false)
CREATE TABLE older_style (n integer) WITH (oids = true)

-- A cursor sees the variables of its declaration, with the values that they have at OPEN.
CREATE FUNCTION walk(n int) RETURNS SETOF int LANGUAGE plpgsql AS $$ DECLARE c CURSOR FOR SELECT generate_series(1, n) AS k; d refcursor; x int; BEGIN n := n + 1; OPEN c; n := 1; LOOP FETCH c INTO x; RETURN NEXT x; EXIT WHEN NOT found; END LOOP; CLOSE c; FOR n IN 5..6 LOOP FOR r IN c LOOP RETURN NEXT 10 * n + r.k; END LOOP; BEGIN OPEN d FOR EXECUTE 'SELECT $1' USING n; FETCH NEXT FROM d INTO x; RETURN NEXT 100 / (x - 5); EXCEPTION WHEN division_by_zero THEN END; END LOOP; END $$
SELECT * FROM walk(2)
DO 'DECLARE c CURSOR FOR SELECT 1; BEGIN OPEN c; OPEN c; END'
DO 'DECLARE c CURSOR FOR SELECT 1; x int; BEGIN OPEN c; CLOSE c; FETCH c INTO x; END'

-- Users' functions have names in the catalog.
SELECT 'twice'::regproc::text, 'other.pins(int4)'::regprocedure::text, to_regprocedure('twice(text)')::text
SELECT has_function_privilege('app', 'twice(int)', 'EXECUTE WITH GRANT OPTION')
SELECT has_function_privilege('app', 'thrice(int)', 'EXECUTE')

-- The query of an INSERT may be in parentheses, and a view is the type of a variable.
CREATE TABLE tallies (n int PRIMARY KEY); CREATE VIEW doubled AS SELECT n, n * 2 AS twice FROM tallies
INSERT INTO tallies (WITH one AS (SELECT 1) SELECT * FROM one)
INSERT INTO public.tallies AS t (VALUES ('1'), ('2')) ON CONFLICT DO NOTHING RETURNING t.n
DO 'DECLARE r doubled; BEGIN SELECT * INTO r FROM doubled WHERE n = 2; INSERT INTO tallies ((SELECT r.twice) UNION SELECT 7); END'

-- A branch that a constant rules out does not fail.
PREPARE either AS SELECT CASE WHEN $1 ~ '[0-9]' THEN n + CAST($1 AS int) ELSE CAST($1 AS bool)::int END FROM tallies ORDER BY n
EXECUTE either('5')
EXECUTE either('yes')
EXECUTE either('neither')
PREPARE due AS SELECT CASE WHEN right($1, 1) = 'Z' THEN CAST($1 AS timestamptz) END
EXECUTE due('0')
DROP TABLE tallies CASCADE
