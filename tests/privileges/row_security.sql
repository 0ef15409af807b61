-- Each line runs in PostgreSQL and in CnosDB, which must give the same rows, count or SQLSTATE.
CREATE ROLE boss; CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE staff; CREATE ROLE auditor BYPASSRLS
GRANT staff TO ann; GRANT CREATE ON SCHEMA public TO PUBLIC
SET ROLE boss
CREATE TABLE docs (id int PRIMARY KEY, who text, k text, v int CHECK (v < 100))
INSERT INTO docs VALUES (1, 'ann', '1', 10), (2, 'bob', 'secret', 20), (3, 'ann', '3', 30), (4, NULL, 'x', 40)
CREATE TABLE members (who text, doc int); INSERT INTO members VALUES ('ann', 1), ('bob', 2), ('bob', 3)
GRANT ALL ON docs TO ann, bob, auditor
ALTER TABLE docs ENABLE ROW LEVEL SECURITY
SELECT count(*), row_security_active('docs') FROM docs

-- Without a policy there is no row.
SET ROLE ann
SELECT count(*), row_security_active('docs') FROM docs
INSERT INTO docs VALUES (5, 'ann', '5', 1)
CREATE POLICY mine ON docs USING (true)
ALTER TABLE docs DISABLE ROW LEVEL SECURITY
SET ROLE boss

-- Definitions.
CREATE POLICY own ON docs USING (who = current_user)
CREATE POLICY own ON docs USING (true)
CREATE POLICY bad ON docs USING (nothing = 1)
CREATE POLICY bad ON docs USING (v)
CREATE POLICY bad ON docs USING (sum(v) > 1)
CREATE POLICY bad ON docs FOR SELECT WITH CHECK (true)
CREATE POLICY bad ON docs FOR INSERT USING (true)
CREATE POLICY bad ON docs TO nobody USING (true)
CREATE POLICY bad ON missing USING (true)
DROP POLICY bad ON docs
DROP POLICY IF EXISTS bad ON docs
DROP POLICY IF EXISTS bad ON missing
ALTER POLICY bad ON docs USING (true)
CREATE POLICY small ON docs AS RESTRICTIVE FOR UPDATE TO staff USING (v < 25) WITH CHECK (v < 50)
SELECT policyname, permissive, roles::text, cmd, qual, with_check FROM pg_policies ORDER BY 1
SELECT polname, polcmd::text, polpermissive, polroles = '{0}', pg_get_expr(polqual, polrelid) FROM pg_policy ORDER BY 1
SELECT relrowsecurity, relforcerowsecurity FROM pg_class WHERE relname = 'docs'
SELECT rowsecurity FROM pg_tables WHERE tablename = 'docs'

-- Nothing sees a hidden row.
SET ROLE ann
CREATE FUNCTION peek(t text) RETURNS boolean LANGUAGE plpgsql COST 0.0001 AS $$ BEGIN IF t = 'secret' THEN RAISE 'seen'; END IF; RETURN true; END $$
SELECT id FROM docs WHERE k::int = 3
SELECT id FROM docs WHERE peek(k)
SELECT n FROM (SELECT k::int AS n FROM docs) AS s WHERE n > 0
SELECT a.id FROM docs a JOIN docs b ON a.k::int = b.id WHERE b.k::int > 0
SELECT id FROM docs d WHERE EXISTS (SELECT 1 FROM generate_series(1, 3) g WHERE g = d.k::int)
SELECT id FROM docs d, LATERAL (SELECT 1 WHERE d.k::int > 0) AS s
SELECT sum(k::int), max(v) FROM docs
SELECT k FROM docs GROUP BY k HAVING k::int > 1
SELECT id FROM docs WHERE 1 / (v - 20) = 0
SELECT v FROM docs WHERE id = 2
UPDATE docs SET v = v WHERE peek(k) AND k::int = 1
DELETE FROM docs WHERE k::int = 7

-- Writes.
UPDATE docs SET v = 1 WHERE id = 2
DELETE FROM docs WHERE id = 2
UPDATE docs SET v = v + 1 RETURNING id, v
UPDATE docs SET v = 60 WHERE id = 1
UPDATE docs SET v = 200 WHERE id = 1
UPDATE docs SET who = 'bob' WHERE id = 1
INSERT INTO docs VALUES (5, 'bob', '5', 1)
INSERT INTO docs VALUES (2, 'ann', '5', 1)
INSERT INTO docs VALUES (2, 'ann', '5', 1) ON CONFLICT DO NOTHING
INSERT INTO docs VALUES (2, 'ann', '5', 1) ON CONFLICT (id) DO UPDATE SET v = 1
INSERT INTO docs VALUES (1, 'ann', '5', 1) ON CONFLICT (id) DO UPDATE SET v = 2 RETURNING *
INSERT INTO docs SELECT id + 10, who, k, v FROM docs RETURNING id
DELETE FROM docs WHERE id IN (SELECT max(id) FROM docs) RETURNING id
WITH gone AS (DELETE FROM docs WHERE id > 10 RETURNING id) SELECT * FROM gone
SELECT id FROM docs FOR UPDATE
SELECT id FROM docs WHERE v = (SELECT min(v) FROM docs) FOR SHARE
SELECT id FROM docs ORDER BY id DESC LIMIT 1 FOR UPDATE SKIP LOCKED
MERGE INTO docs USING (VALUES (1), (6)) s (n) ON id = n WHEN MATCHED THEN UPDATE SET v = 3 WHEN NOT MATCHED THEN INSERT VALUES (n, 'ann', '6', 6)
MERGE INTO docs USING (VALUES (3)) s (n) ON id = n WHEN MATCHED THEN UPDATE SET v = 3
MERGE INTO docs USING (VALUES (2)) s (n) ON id = n WHEN MATCHED THEN DELETE
MERGE INTO docs USING (VALUES (7)) s (n) ON id = n WHEN NOT MATCHED THEN INSERT VALUES (n, 'bob', '7', 7)
PREPARE raise_by (int) AS UPDATE docs SET v = v + $1 WHERE id = 1 RETURNING v
EXECUTE raise_by (1)
SET ROLE bob
EXECUTE raise_by (1)
SET row_security = off
SELECT id FROM docs
UPDATE docs SET v = 1
SET ROLE auditor
SELECT * FROM docs
RESET row_security

-- FORCE, and functions of the owner.
SET ROLE boss
CREATE FUNCTION total() RETURNS bigint LANGUAGE sql SECURITY DEFINER AS 'SELECT count(*) FROM public.docs'
CREATE FUNCTION mine() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM public.docs); END'
SELECT total(), mine()
SET ROLE bob
SELECT total(), mine()
SET ROLE boss
ALTER TABLE docs FORCE ROW LEVEL SECURITY
SELECT total(), mine(), row_security_active('docs')
ALTER TABLE docs ADD CHECK (v < 35)
ALTER TABLE docs NO FORCE ROW LEVEL SECURITY

-- Subqueries, settings, renames and drops.
CREATE POLICY shared ON docs FOR SELECT USING (EXISTS (SELECT 1 FROM members m WHERE doc = id AND m.who = current_user))
CREATE POLICY chosen ON docs FOR SELECT USING (id = nullif(current_setting('app.doc', true), '')::int)
SET ROLE bob
SELECT id FROM docs
RESET ROLE
GRANT SELECT ON members TO PUBLIC
SET ROLE bob
SELECT id FROM docs WHERE peek(who)
SET app.doc = '4'
SELECT id FROM docs WHERE peek(who)
RESET ROLE
ALTER TABLE docs RENAME COLUMN id TO number
ALTER TABLE docs RENAME COLUMN who TO writer
ALTER TABLE members RENAME COLUMN doc TO id
ALTER TABLE members RENAME TO readers
ALTER TABLE docs RENAME TO papers
ALTER ROLE staff RENAME TO crew
ALTER POLICY own ON papers RENAME TO shared
ALTER POLICY own ON papers RENAME TO written
CREATE SCHEMA archive; GRANT USAGE ON SCHEMA archive TO PUBLIC
ALTER TABLE papers SET SCHEMA archive
ALTER SCHEMA archive RENAME TO vault
SET ROLE bob
SELECT number FROM vault.papers
RESET ROLE
ALTER TABLE vault.papers DROP COLUMN writer
ALTER TABLE readers DROP COLUMN id
DROP TABLE readers
DROP ROLE crew
DROP TABLE readers CASCADE
DROP OWNED BY crew
DROP ROLE crew
SELECT policyname FROM pg_policies
CREATE POLICY circle ON vault.papers USING (number IN (SELECT number FROM vault.papers))
SET ROLE bob
SELECT number FROM vault.papers
RESET ROLE
DROP POLICY circle ON vault.papers
ALTER TABLE vault.papers DROP COLUMN writer CASCADE
SELECT policyname FROM pg_policies

-- Privileges on columns.
SET ROLE boss
CREATE TABLE pay (id int PRIMARY KEY, name text, salary int DEFAULT 5); INSERT INTO pay VALUES (1, 'a', 100), (2, 'b', 200)
GRANT SELECT (id, name), UPDATE (name), INSERT (id, name) ON pay TO ann
GRANT SELECT (name), REFERENCES (id) ON pay TO bob WITH GRANT OPTION
GRANT SELECT (nothing) ON pay TO ann
GRANT DELETE (id) ON pay TO ann
SELECT attname, attacl::text FROM pg_attribute WHERE attrelid = 'pay'::regclass AND attnum > 0
SELECT grantee, column_name, privilege_type, is_grantable FROM information_schema.column_privileges WHERE table_name = 'pay' AND grantee <> 'boss'
SET ROLE ann
SELECT has_table_privilege('pay', 'SELECT'), has_any_column_privilege('pay', 'SELECT'), has_column_privilege('pay', 'name', 'UPDATE'), has_column_privilege('pay', 'salary', 'SELECT'), has_column_privilege('bob', 'pay', 2::int2, 'SELECT WITH GRANT OPTION')
SELECT has_column_privilege('pay', 'nothing', 'SELECT')
SELECT id, name FROM pay WHERE id = 1
SELECT count(*) FROM pay
SELECT * FROM pay
SELECT pay FROM pay
SELECT id FROM pay WHERE salary > 150
SELECT id FROM pay ORDER BY salary
SELECT id FROM (SELECT * FROM pay) AS s
SELECT a FROM pay AS p (a, b, c)
SELECT c FROM pay AS p (a, b, c)
SELECT 1 FROM pay a JOIN pay b USING (salary)
SELECT id FROM pay FOR UPDATE
UPDATE pay SET name = name || '!' WHERE id = 1 RETURNING name
UPDATE pay SET name = 'c' WHERE salary = 100
UPDATE pay SET name = salary
UPDATE pay SET salary = 1
UPDATE pay SET name = 'c' RETURNING *
UPDATE pay SET name = (SELECT max(salary) FROM pay)
DELETE FROM pay
INSERT INTO pay VALUES (3, 'c')
INSERT INTO pay VALUES (4, 'c', 1)
INSERT INTO pay VALUES (3, 'd') ON CONFLICT (id) DO UPDATE SET name = excluded.name RETURNING id
INSERT INTO pay VALUES (3, 'd') ON CONFLICT (id) DO UPDATE SET name = pay.salary
CREATE TABLE slips (id int REFERENCES pay)
SET ROLE bob
CREATE TABLE slips (id int REFERENCES pay)
GRANT SELECT (name) ON pay TO auditor
SET ROLE boss
REVOKE SELECT (name) ON pay FROM bob
REVOKE SELECT ON pay FROM bob CASCADE
ALTER TABLE pay RENAME name TO title
ALTER TABLE pay ADD name text
SELECT attname, attacl::text FROM pg_attribute WHERE attrelid = 'pay'::regclass AND attnum > 0
ALTER TABLE pay DROP title; ALTER TABLE pay ADD title text
SET ROLE ann
SELECT title FROM pay

-- Views.
SET ROLE boss
CREATE TABLE notes (id int PRIMARY KEY, who text, k text); INSERT INTO notes VALUES (1, 'ann', '1'), (2, 'bob', 'secret'), (30, 'ann', '3')
CREATE VIEW walled WITH (security_barrier) AS SELECT * FROM notes WHERE who = current_user
CREATE VIEW low AS SELECT * FROM notes WHERE id < 10
CREATE VIEW near AS SELECT * FROM low WHERE id > 2 WITH LOCAL CHECK OPTION
CREATE VIEW far AS SELECT * FROM low WHERE id > 2 WITH CHECK OPTION
CREATE VIEW passed WITH (security_invoker = true) AS SELECT * FROM notes
CREATE VIEW above AS SELECT id FROM passed
CREATE VIEW counted AS SELECT count(*) FROM notes WITH CHECK OPTION
CREATE VIEW odd WITH (colour = red) AS SELECT 1
CREATE POLICY bad ON low USING (true)
GRANT ALL ON walled, low, near, far, passed, above TO ann; GRANT SELECT (id) ON low TO bob
SELECT relname, reloptions::text FROM pg_class WHERE relname IN ('walled', 'low', 'near', 'far', 'passed')
SELECT table_name, check_option FROM information_schema.views WHERE table_name IN ('low', 'near', 'far')
SET ROLE bob
SELECT id FROM low
SELECT k FROM low
SET ROLE ann
SELECT id FROM walled WHERE peek(k) AND k::int > 0
UPDATE walled SET k = k WHERE peek(k) AND k::int > 0
INSERT INTO near VALUES (1, 'ann', '1')
INSERT INTO near VALUES (0, 'ann', '1')
INSERT INTO near VALUES (11, 'ann', '1')
INSERT INTO far VALUES (12, 'ann', '1')
INSERT INTO far VALUES (5, 'ann', '1') RETURNING id
UPDATE far SET id = 15
UPDATE near SET id = 15
SELECT id FROM passed
SELECT id FROM above
UPDATE passed SET k = '9'
SET ROLE boss
GRANT SELECT, UPDATE ON notes TO ann; ALTER TABLE notes ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON notes USING (who = current_user)
SET ROLE ann
SELECT id FROM passed
SELECT id FROM above
SELECT id FROM low
UPDATE passed SET k = '9'
UPDATE passed SET who = 'bob'
SET ROLE boss
ALTER VIEW passed RESET (security_invoker)
CREATE OR REPLACE VIEW far AS SELECT * FROM low WHERE id > 2
ALTER VIEW low SET (security_invoker = true, check_option = local)
SELECT relname, reloptions::text FROM pg_class WHERE relname IN ('low', 'far', 'passed')
SET ROLE ann
SELECT id FROM passed
SELECT id FROM far
CREATE TEMP VIEW short WITH (security_barrier) AS SELECT id FROM notes
SELECT id FROM short

-- A write that reads no column of its table needs no SELECT, whatever names it has.
SET ROLE boss
CREATE TABLE ledger (id int PRIMARY KEY, amount int, note text); INSERT INTO ledger VALUES (1, 10, 'a'), (2, 20, 'b')
CREATE TABLE rates (id int, amount int); INSERT INTO rates VALUES (1, 7)
GRANT INSERT, UPDATE, DELETE ON ledger TO ann; GRANT SELECT ON rates TO ann, bob
SET ROLE ann
UPDATE ledger AS l SET note = 'c'
UPDATE ledger SET note = 'amount' RETURNING 1 AS amount
UPDATE ledger SET amount = (SELECT max(amount) FROM rates)
UPDATE ledger SET amount = (SELECT max(ledger.amount) FROM rates AS ledger)
UPDATE ledger SET amount = r.amount FROM rates r
UPDATE ledger SET amount = missing
DELETE FROM ledger USING rates WHERE rates.id = 5
INSERT INTO ledger AS l VALUES (3, 30, 'd') RETURNING 1
INSERT INTO ledger VALUES (3, 30, 'd') ON CONFLICT DO NOTHING

-- Each of these reads one.
UPDATE ledger SET note = (SELECT note FROM rates)
UPDATE ledger AS l SET amount = (SELECT amount FROM rates WHERE id = l.id)
UPDATE ledger AS l SET note = l::text
UPDATE ledger SET note = row_to_json(ledger.*)::text
UPDATE ledger SET note = ROW(ledger.*)::text
UPDATE ledger AS l SET note = (SELECT row_to_json(s)::text FROM (SELECT l.*) AS s)
UPDATE ledger SET note = (SELECT x::text FROM (SELECT 1 AS ctid, ctid AS x) AS s)
UPDATE ledger SET amount = r.amount FROM rates r WHERE r.id = public.ledger.id
UPDATE ledger SET amount = l.amount FROM ledger l
UPDATE ledger SET note = 'e' RETURNING *
UPDATE ledger SET note = 'e' RETURNING (WITH RECURSIVE ledger AS (WITH i AS (SELECT count(*) AS c FROM ledger) SELECT c FROM i UNION ALL SELECT 0 WHERE false) SELECT max(c) FROM ledger)
WITH r AS (SELECT id FROM rates) DELETE FROM ledger USING r WHERE r.id = ledger.id
DELETE FROM ledger AS l RETURNING l.*
INSERT INTO ledger AS l VALUES (4, 40, 'e') RETURNING l.id
INSERT INTO ledger VALUES (3, 30, 'e') ON CONFLICT (id) DO NOTHING

-- Privileges on columns and the policies for SELECT follow the same columns.
SET ROLE boss
GRANT INSERT, UPDATE, SELECT (amount) ON ledger TO bob
SET ROLE bob
UPDATE ledger AS l SET note = 'f' WHERE EXISTS (SELECT 1 FROM rates WHERE id = 1 AND amount < l.amount)
UPDATE ledger AS l SET note = 'g' WHERE EXISTS (SELECT 1 FROM rates WHERE id = l.id)
INSERT INTO ledger VALUES (1, 1, 'h') ON CONFLICT ON CONSTRAINT ledger_pkey DO NOTHING
INSERT INTO ledger VALUES (1, 1, 'h') ON CONFLICT (id) WHERE amount > 0 DO NOTHING
SET ROLE boss
GRANT SELECT (id) ON ledger TO bob
SET ROLE bob
INSERT INTO ledger VALUES (1, 1, 'h') ON CONFLICT ON CONSTRAINT ledger_pkey DO UPDATE SET amount = excluded.amount
INSERT INTO ledger VALUES (1, 1, 'h') ON CONFLICT (id) DO UPDATE SET note = excluded.note
SET ROLE boss
ALTER TABLE ledger ENABLE ROW LEVEL SECURITY; CREATE POLICY seen ON ledger FOR SELECT USING (id = 1); CREATE POLICY changed ON ledger FOR UPDATE USING (true)
SET ROLE bob
UPDATE ledger AS l SET amount = (SELECT max(amount) FROM rates)
UPDATE ledger AS l SET amount = (SELECT max(amount) + 1 FROM rates WHERE id = l.id)
SET ROLE boss
SELECT * FROM ledger
