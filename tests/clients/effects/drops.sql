CREATE SCHEMA busy; CREATE TYPE busy.mood AS ENUM ('ok'); SET search_path = busy
DROP SCHEMA busy
CREATE TEMP TABLE moods (m mood)
DROP TYPE mood
DROP TABLE moods; DROP TYPE mood
CREATE TABLE parts (id int PRIMARY KEY, a int, b int, c int)
CREATE TABLE air (time timestamptz, site text, a float8, b float8, PRIMARY KEY (time, site)) USING series
CREATE VIEW low AS SELECT id AS b FROM parts WHERE a > 0; CREATE VIEW high AS SELECT * FROM low; CREATE VIEW warm AS SELECT a FROM air

SET search_path = busy
DROP SCHEMA busy
ALTER TABLE parts DROP c, DROP a
ALTER TABLE parts DROP b
ALTER TABLE parts RENAME a TO z
ALTER TABLE parts DROP z
DROP VIEW low
BEGIN; DROP VIEW low, high; ROLLBACK; BEGIN; DROP VIEW low CASCADE
SELECT to_regclass('high')
ROLLBACK
ALTER TABLE parts DROP z CASCADE
ALTER TABLE air DROP a
DROP TABLE air
ALTER TABLE air DROP a CASCADE
SELECT viewname FROM pg_views WHERE schemaname = 'busy'
CREATE TEMP VIEW mine AS SELECT * FROM parts
ALTER TABLE parts DROP c
CREATE TABLE bins (id int PRIMARY KEY, c int, d int, e int); CREATE VIEW placed AS SELECT z FROM bins q (x, y, z)
ALTER TABLE bins DROP d
DROP VIEW placed; CREATE VIEW public.stocked AS SELECT id FROM parts WHERE EXISTS (SELECT 1 FROM bins WHERE c = 1)
ALTER TABLE bins DROP c
CREATE VIEW grouped AS SELECT id, d, count(*) FROM bins GROUP BY id
ALTER TABLE bins DROP e
RESET search_path; DROP SCHEMA busy CASCADE
SELECT to_regclass('stocked'), to_regclass('mine')

CREATE SCHEMA used; SET search_path = used; CREATE TYPE shade AS ENUM ('red'); CREATE SEQUENCE "it's"
CREATE FUNCTION twice(n int) RETURNS int RETURN n * 2; CREATE FUNCTION twice(n float8) RETURNS float8 RETURN n * 2
CREATE VIEW doubled AS SELECT twice(n) FROM (VALUES (1::int)) v (n); CREATE VIEW public.above AS TABLE doubled
CREATE VIEW shaded AS SELECT 'red'::shade::text; CREATE VIEW ticket AS SELECT nextval('"it''s"')
CREATE FUNCTION seven() RETURNS int RETURN 7; CREATE SEQUENCE invoices
CREATE TABLE bills (id int PRIMARY KEY, days int DEFAULT seven(), code text DEFAULT 'B' || nextval('invoices'))

DROP FUNCTION used.twice(int)
DROP FUNCTION used.twice(float8)
DROP FUNCTION IF EXISTS used.seven
DROP TYPE used.shade
DROP SEQUENCE used."it's"
DROP SEQUENCE used.invoices
BEGIN; DROP FUNCTION used.seven, used.twice CASCADE; DROP TYPE used.shade CASCADE; ROLLBACK
INSERT INTO used.bills (id) TABLE above RETURNING *
CREATE TYPE shade AS ENUM ('blue'); CREATE SEQUENCE invoices; CREATE FUNCTION seven() RETURNS int RETURN 7
CREATE TABLE used.tinted (id int PRIMARY KEY, s public.shade)
ALTER TABLE used.bills ADD s public.shade[]
DROP TYPE shade
DROP TABLE used.tinted; ALTER TABLE used.bills DROP s
DROP TYPE shade; DROP SEQUENCE invoices; DROP FUNCTION seven
ALTER TABLE used.bills ADD s public.shade
DROP FUNCTION used.seven, used.twice CASCADE; DROP TYPE used.shade CASCADE; DROP SEQUENCE used."it's", used.invoices CASCADE

INSERT INTO used.bills VALUES (3) RETURNING *
SELECT viewname FROM pg_views WHERE schemaname = 'used' OR viewname = 'above'
