CREATE SCHEMA north; CREATE SCHEMA "South"; CREATE SCHEMA common
SET search_path = missing, common
CREATE TABLE plans (id serial PRIMARY KEY, name text); CREATE INDEX plans_name ON plans (name)
CREATE TABLE meters (time timestamptz, site text, v float8, PRIMARY KEY (time, site)) USING series
CREATE TYPE size AS ENUM ('s', 'l'); CREATE SEQUENCE tickets; CREATE VIEW names AS SELECT name FROM plans
CREATE FUNCTION origin() RETURNS text LANGUAGE sql AS $$ SELECT 'common' $$
CREATE FUNCTION twice(int) RETURNS int LANGUAGE sql AS 'SELECT $1 * 2'
CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.name := upper(NEW.name); RETURN NEW; END'

SET search_path = "$user", North, 'South', common, north
SHOW search_path
SELECT current_schema, current_schemas(false), current_schemas(true)
CREATE TRIGGER loud BEFORE INSERT ON plans FOR EACH ROW EXECUTE FUNCTION shout()
INSERT INTO plans (name) VALUES ('a'), ('b'), ('c') RETURNING *
UPDATE plans SET name = 'z' WHERE id = 2
DELETE FROM plans WHERE id = 3
MERGE INTO plans USING (SELECT 1 AS n) s ON id = n WHEN MATCHED THEN UPDATE SET name = 'm'
INSERT INTO meters VALUES ('2026-01-01Z', 'a', 1), ('2026-01-01Z', 'b', 2)
BEGIN; UPDATE meters SET v = v + 1; DELETE FROM meters WHERE v = 2; SET LOCAL search_path = north
COMMIT
ALTER TABLE IF EXISTS meters ADD w float8; ALTER TABLE plans ADD price int; ALTER INDEX plans_name RENAME TO by_name
ALTER TYPE size ADD VALUE 'xl'; ALTER SEQUENCE tickets RESTART 10; COMMENT ON TABLE plans IS 'shared'; ANALYZE plans
SELECT site, v, w, common.meters.v FROM meters
SELECT * FROM names ORDER BY 1
SELECT 'common.plans'::regclass::text, 'by_name'::regclass::text, 'size'::regtype::text, obj_description('plans'::regclass), pg_get_serial_sequence('plans', 'id')
CREATE VIEW bound AS SELECT origin(), 's'::size < 'l'::size AS is_less, nextval('tickets') >= 10 AS is_late, (SELECT count(*) FROM plans)
CREATE TABLE marks (id serial PRIMARY KEY, mark text DEFAULT origin())
SELECT column_default FROM information_schema.columns WHERE column_name = 'mark'
PREPARE counted AS SELECT count(*) FROM plans
EXECUTE counted
EXECUTE counted
EXECUTE counted
CREATE TABLE plans AS SELECT * FROM plans WHERE id = 1; DISCARD PLANS
EXECUTE counted
CREATE TYPE size AS ENUM ('l', 's'); CREATE SEQUENCE tickets
CREATE FUNCTION origin() RETURNS text LANGUAGE sql AS $$ SELECT 'north' $$
CREATE FUNCTION twice(text) RETURNS text LANGUAGE sql AS 'SELECT $1 || $1'
SELECT origin(), 's'::size < 'l'::size, nextval('tickets'), twice(2), twice('x')
TABLE bound
CREATE VIEW unclear AS SELECT twice(2) -- refused
SELECT oid::regclass::text, pg_table_is_visible(oid) FROM pg_class WHERE relname = 'plans' ORDER BY 1
SELECT oid::regtype::text, pg_type_is_visible(oid) FROM pg_type WHERE typname = 'size' ORDER BY 1
SELECT proname, pronamespace::regnamespace::text, pg_function_is_visible(oid) FROM pg_proc WHERE proname IN ('origin', 'twice') ORDER BY 1, 2
CREATE TABLE IF NOT EXISTS meters (id int PRIMARY KEY, parent int REFERENCES meters)
SELECT count(parent) FROM meters
SET search_path = common, north
EXECUTE counted
SELECT set_config('search_path', 'north', true)
SHOW search_path
BEGIN; SET LOCAL search_path = north; SET search_path = common; SET LOCAL search_path = public; COMMIT
SHOW search_path

SELECT set_config('search_path', '', false)
SELECT current_schema, current_schemas(false), current_schemas(true), 'north.plans'::regclass::text, to_regclass('plans')
TABLE north.bound
INSERT INTO north.marks DEFAULT VALUES RETURNING *
SELECT count(*) FROM pg_class WHERE relname = 'plans'
TABLE plans
INSERT INTO plans VALUES (1)
SELECT origin()
CREATE TABLE homeless (id int PRIMARY KEY)
CREATE VIEW homeless AS SELECT 1
DROP TABLE IF EXISTS plans; DROP VIEW IF EXISTS names; DROP TYPE IF EXISTS size; DROP FUNCTION IF EXISTS origin; ALTER TABLE IF EXISTS plans ADD x int
DO $$ BEGIN PERFORM 1; END $$
CREATE TABLE common.shirts (id serial PRIMARY KEY, a common.size DEFAULT 'xl', b common.size DEFAULT 's'::common.size CHECK (b < 'xl'))
INSERT INTO common.shirts DEFAULT VALUES RETURNING *
PREPARE resize AS UPDATE common.shirts SET a = $1 WHERE b = $2
EXECUTE resize('l', 's')
SET search_path = ''
SHOW search_path
SELECT set_config('search_path', 'a b', false)
SELECT set_config('search_path', 'NORTH,information_schema', false)
SELECT count(*), current_schema FROM tables WHERE table_name = 'plans'

SET search_path = north, common
CREATE TEMP TABLE plans (id int); CREATE FUNCTION pg_temp.origin() RETURNS text LANGUAGE sql AS $$ SELECT 'temp' $$
SELECT count(*), origin(), 'north.plans'::regclass::text FROM plans
SET search_path = pg_temp, common
SELECT count(*), origin() FROM plans
CREATE TABLE fleeting (id int) -- refused
SET search_path = north, pg_temp, common
INSERT INTO plans (id) VALUES (7)
SELECT count(*) FROM plans
DROP TABLE plans
SELECT count(*) FROM plans
DROP TABLE plans; DROP FUNCTION origin(); DROP FUNCTION twice(int); DROP TYPE size; DROP INDEX by_name; DROP VIEW names; TRUNCATE plans
SELECT count(*), origin(), 'xl'::size FROM plans
DROP TYPE IF EXISTS missing.size
CREATE TABLE coats (id int PRIMARY KEY, fit size)
