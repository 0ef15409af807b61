CREATE TABLE jobs (id int PRIMARY KEY, rank int CONSTRAINT ranked CHECK (rank > 0)); INSERT INTO jobs SELECT g, 50 - g FROM generate_series(1, 40) g
CREATE INDEX ON jobs (rank, id); CREATE INDEX by_rank ON jobs (rank)
COMMENT ON INDEX by_rank IS 'index'; COMMENT ON INDEX jobs_pkey IS 'key'; COMMENT ON CONSTRAINT ranked ON jobs IS 'check'
CREATE TABLE done (LIKE jobs INCLUDING ALL); CREATE TEMP TABLE doing (LIKE jobs INCLUDING ALL)
SELECT relname, obj_description(oid, 'pg_class') FROM pg_class WHERE relname ~ '^do(ne|ing)_' ORDER BY 1
SELECT obj_description(oid, 'pg_constraint') FROM pg_constraint WHERE conname = 'ranked'
INSERT INTO done TABLE jobs
INSERT INTO public.done AS d TABLE jobs ON CONFLICT DO NOTHING
WITH c AS (SELECT 99, 1) INSERT INTO done TABLE c RETURNING *

SELECT id FROM jobs WHERE id > 3 AND pg_try_advisory_lock(id) LIMIT 1
WITH r AS MATERIALIZED (SELECT id FROM jobs ORDER BY rank) SELECT id FROM r WHERE pg_try_advisory_lock(id) LIMIT 2 OFFSET 1
UPDATE jobs SET rank = 1 WHERE id IN (SELECT id FROM jobs WHERE pg_try_advisory_lock(1, id) LIMIT 1) RETURNING id
SELECT objid::int FROM pg_locks WHERE locktype = 'advisory' ORDER BY 1

CREATE FUNCTION backlog() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM jobs'
CREATE TABLE backlogs (time timestamptz, n bigint DEFAULT backlog()) USING series -- refused
BEGIN; DECLARE c CURSOR FOR SELECT backlog() FROM generate_series(1, 2); DELETE FROM done
FETCH c
DELETE FROM jobs
FETCH c -- refused
ROLLBACK; BEGIN; DECLARE c CURSOR FOR SELECT * FROM jobs FOR UPDATE; UPDATE jobs SET rank = 2
FETCH c -- refused
ROLLBACK; BEGIN; DECLARE c CURSOR FOR SELECT id FROM jobs ORDER BY id; DECLARE n NO SCROLL CURSOR FOR SELECT id FROM jobs ORDER BY id; DELETE FROM jobs
FETCH 3 c
FETCH BACKWARD ALL c
FETCH ABSOLUTE 5 n
MOVE 0 n
FETCH 0 n
ROLLBACK; BEGIN; DECLARE c CURSOR FOR SELECT 1 / (3 - g) FROM generate_series(1, 5) g; SAVEPOINT s
FETCH ALL c
ROLLBACK TO s
FETCH ALL c
ROLLBACK
CREATE FUNCTION pair(n int, OUT a int, OUT b text) LANGUAGE plpgsql AS 'BEGIN INSERT INTO done VALUES (n, 1); a := n; END'
SELECT pair(100)::text, (pair(101)).a
SELECT to_json(pair(102))

CREATE TABLE trail (n int PRIMARY KEY, tx bigint DEFAULT txid_current())
INSERT INTO trail VALUES (1), (2)
INSERT INTO trail VALUES (3)
INSERT INTO trail VALUES (4); INSERT INTO trail VALUES (5)
BEGIN
INSERT INTO trail VALUES (6)
INSERT INTO trail SELECT 7, pg_current_xact_id()::text::bigint
COMMIT
SELECT txid_current_if_assigned()

INSERT INTO trail VALUES (8)
SELECT array_agg(n ORDER BY n) FROM trail GROUP BY tx ORDER BY tx
