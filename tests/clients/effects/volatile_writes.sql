CREATE SCHEMA own_rows; SET search_path = own_rows
CREATE TABLE t (id int PRIMARY KEY, n int, m int); CREATE TABLE o (id int PRIMARY KEY, k int); INSERT INTO o VALUES (1, 10), (2, 20), (3, 30)
CREATE FUNCTION nx() RETURNS int LANGUAGE sql AS 'SELECT coalesce(max(n), 0) + 1 FROM t'
CREATE FUNCTION stable_nx() RETURNS int STABLE LANGUAGE sql AS 'SELECT coalesce(max(n), 0) + 1 FROM t'
CREATE FUNCTION size_of(name text) RETURNS int LANGUAGE plpgsql AS $$ DECLARE c int; BEGIN EXECUTE 'SELECT count(*) FROM ' || name INTO c; RETURN c; END $$
INSERT INTO t VALUES (1, nx()), (2, nx()) RETURNING *
INSERT INTO t VALUES (3, stable_nx()), (4, stable_nx()) RETURNING *
INSERT INTO t VALUES (5, nx(), stable_nx()), (6, nx(), stable_nx()), (7, (SELECT nx()), (SELECT count(*) FROM t)) RETURNING *
INSERT INTO t SELECT g, nx(), stable_nx() FROM generate_series(8, 10) g RETURNING *
INSERT INTO t SELECT id + 10, nx(), size_of('t') FROM t ORDER BY id DESC LIMIT 3 RETURNING *
INSERT INTO t SELECT id + 20, nx() FROM o WHERE size_of('t') < 15 RETURNING *
INSERT INTO t SELECT id + 30, CASE WHEN id > 1 THEN nx() END FROM o JOIN (SELECT 1 AS one) s ON id >= one ORDER BY id RETURNING *
INSERT INTO t SELECT g, nx() FROM generate_series(1, 0) g RETURNING id, nx()
INSERT INTO t SELECT 1, 2, 3, nx() WHERE false
INSERT INTO t VALUES (40, 0), (41, 0) RETURNING size_of('t'), (SELECT count(*) FROM t)
INSERT INTO t VALUES (42, 0) RETURNING size_of('t')
INSERT INTO t VALUES (50, nx()), (1, nx())
INSERT INTO t VALUES (50, nx()), (1, nx()), (50, nx()), (51, nx()) ON CONFLICT DO NOTHING RETURNING *
INSERT INTO t VALUES (1, 0), (52, 100), (2, 0) ON CONFLICT (id) DO UPDATE SET n = nx() RETURNING *
INSERT INTO t VALUES (53, nx()), (53, nx()) ON CONFLICT (id) DO UPDATE SET n = excluded.n
WITH new AS (INSERT INTO t VALUES (54, nx()), (55, nx()) RETURNING n) SELECT array_agg(n), (SELECT max(n) FROM t) FROM new
BEGIN; DELETE FROM t WHERE id > 3
INSERT INTO t SELECT id + 1 + 2, nx(), (SELECT count(*) FROM (SELECT 1 FROM t WHERE t.id > o.id LIMIT 9) s) FROM o RETURNING *
INSERT INTO t VALUES (7, nx(), stable_nx()), (8, nx(), stable_nx()) RETURNING *
COMMIT
PREPARE two(int) AS INSERT INTO t VALUES ($1, nx()), ($1 + 1, nx()) RETURNING n
EXECUTE two(10)
EXECUTE two(12)
EXECUTE two(14)

SET search_path = own_rows; TRUNCATE t; ALTER TABLE t ALTER n SET DEFAULT nx(), ALTER m SET DEFAULT stable_nx()
INSERT INTO t (id) VALUES (1), (2) RETURNING *
INSERT INTO t VALUES (3, DEFAULT), (4, 10), (5, DEFAULT) RETURNING *
INSERT INTO t (id) SELECT generate_series(6, 7) RETURNING *
INSERT INTO t SELECT * FROM generate_series(8, 9) RETURNING *
UPDATE t SET n = DEFAULT WHERE id < 3 RETURNING n
UPDATE t SET n = nx(), m = stable_nx() + (SELECT max(n) FROM t) WHERE id BETWEEN 3 AND 5 RETURNING n, m
UPDATE t SET n = (SELECT nx()) WHERE id < 3 RETURNING n
UPDATE t SET n = nx(), m = k FROM o WHERE o.id = t.id + 2 OR (o.id, t.id) = (3, 2) RETURNING n, k
UPDATE t SET n = nx() WHERE id < 0 RETURNING n
DELETE FROM t WHERE id > 6 RETURNING size_of('t')
CREATE TABLE tree (id serial PRIMARY KEY, parent int REFERENCES tree, size int DEFAULT size_of('tree'))
INSERT INTO tree (parent) VALUES (2), (3), (NULL) RETURNING *, currval('tree_id_seq')
INSERT INTO tree (parent) VALUES (1), (99)
CREATE FUNCTION skip_odd() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN IF NEW.id % 2 = 1 THEN RETURN NULL; END IF; RETURN NEW; END $$
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN UPDATE o SET k = k + size_of('t') WHERE id = 1; RETURN NULL; END $$
CREATE TRIGGER skip_odd BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION skip_odd()
CREATE TRIGGER note AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION note()
INSERT INTO t (id) VALUES (10), (11), (12) RETURNING *
SELECT k FROM o WHERE id = 1
UPDATE t SET n = nx() WHERE id = 1 RETURNING n
CREATE TEMP TABLE scratch (n int, m bigint)
INSERT INTO scratch VALUES (size_of('scratch'), 0), (size_of('scratch'), (SELECT count(*) FROM scratch)) RETURNING *

SET search_path = own_rows
CREATE TABLE keyed_rows (time timestamptz NOT NULL, site text, n bigint, m bigint, PRIMARY KEY (time, site))
CREATE FUNCTION nx_keyed() RETURNS bigint LANGUAGE sql AS 'SELECT coalesce(max(n), 0) + 1 FROM keyed_rows'
CREATE FUNCTION stable_keyed() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM keyed_rows'
INSERT INTO keyed_rows VALUES ('2026-01-01 00:00Z', 'a', nx_keyed(), stable_keyed()), ('2026-06-01 00:00Z', 'b', nx_keyed(), stable_keyed()) RETURNING n, m
INSERT INTO keyed_rows SELECT time + interval '1 hour', site, nx_keyed(), stable_keyed() FROM keyed_rows ORDER BY time DESC RETURNING site, n, m
INSERT INTO keyed_rows SELECT time, site || '2', nx_keyed(), stable_keyed() FROM keyed_rows RETURNING n, m
INSERT INTO keyed_rows SELECT time, site, nx_keyed(), 0 FROM keyed_rows WHERE n < 0 RETURNING n
UPDATE keyed_rows SET n = nx_keyed(), m = stable_keyed() WHERE site = 'a' RETURNING n, m
BEGIN; UPDATE keyed_rows SET n = nx_keyed() FROM o WHERE o.id = 1 AND site LIKE 'b%'
INSERT INTO keyed_rows VALUES ('2026-02-01 00:00Z', 'c', nx_keyed(), 0), ('2026-02-02 00:00Z', 'c', nx_keyed(), 0)
COMMIT
SELECT count(*), count(DISTINCT n), max(n) FROM keyed_rows
INSERT INTO keyed_rows SELECT '2026-03-01 00:00Z', 'd', nx_keyed(), 0 FROM o
INSERT INTO keyed_rows VALUES ('2026-02-01 00:00Z', 'c', 0), ('2026-02-02 00:00Z', 'c', 0) ON CONFLICT (time, site) DO UPDATE SET n = nx_keyed() RETURNING n
SELECT count(*), max(n) FROM keyed_rows

SET search_path = own_rows
CREATE TABLE keyless_rows (time timestamptz NOT NULL, site text, n bigint, m bigint)
CREATE FUNCTION nx_keyless() RETURNS bigint LANGUAGE sql AS 'SELECT coalesce(max(n), 0) + 1 FROM keyless_rows'
CREATE FUNCTION stable_keyless() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM keyless_rows'
INSERT INTO keyless_rows VALUES ('2026-01-01 00:00Z', 'a', nx_keyless(), stable_keyless()), ('2026-06-01 00:00Z', 'b', nx_keyless(), stable_keyless()) RETURNING n, m
INSERT INTO keyless_rows SELECT time + interval '1 hour', site, nx_keyless(), stable_keyless() FROM keyless_rows ORDER BY time DESC RETURNING site, n, m
INSERT INTO keyless_rows SELECT time, site || '2', nx_keyless(), stable_keyless() FROM keyless_rows RETURNING n, m
INSERT INTO keyless_rows SELECT time, site, nx_keyless(), 0 FROM keyless_rows WHERE n < 0 RETURNING n
UPDATE keyless_rows SET n = nx_keyless(), m = stable_keyless() WHERE site = 'a' RETURNING n, m
BEGIN; UPDATE keyless_rows SET n = nx_keyless() FROM o WHERE o.id = 1 AND site LIKE 'b%'
INSERT INTO keyless_rows VALUES ('2026-02-01 00:00Z', 'c', nx_keyless(), 0), ('2026-02-02 00:00Z', 'c', nx_keyless(), 0)
COMMIT
SELECT count(*), count(DISTINCT n), max(n) FROM keyless_rows
SELECT count(*), max(n) FROM keyless_rows

SET search_path = own_rows
CREATE TABLE series_rows (time timestamptz NOT NULL, site text, n bigint, m bigint, PRIMARY KEY (time, site)) USING series
CREATE FUNCTION nx_series() RETURNS bigint LANGUAGE sql AS 'SELECT coalesce(max(n), 0) + 1 FROM series_rows'
CREATE FUNCTION stable_series() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM series_rows'
INSERT INTO series_rows VALUES ('2026-01-01 00:00Z', 'a', nx_series(), stable_series()), ('2026-06-01 00:00Z', 'b', nx_series(), stable_series()) RETURNING n, m
INSERT INTO series_rows SELECT time + interval '1 hour', site, nx_series(), stable_series() FROM series_rows ORDER BY time DESC RETURNING site, n, m
INSERT INTO series_rows SELECT time, site || '2', nx_series(), stable_series() FROM series_rows RETURNING n, m
INSERT INTO series_rows SELECT time, site, nx_series(), 0 FROM series_rows WHERE n < 0 RETURNING n
UPDATE series_rows SET n = nx_series(), m = stable_series() WHERE site = 'a' RETURNING n, m
BEGIN; UPDATE series_rows SET n = nx_series() FROM o WHERE o.id = 1 AND site LIKE 'b%'
INSERT INTO series_rows VALUES ('2026-02-01 00:00Z', 'c', nx_series(), 0), ('2026-02-02 00:00Z', 'c', nx_series(), 0)
COMMIT
SELECT count(*), count(DISTINCT n), max(n) FROM series_rows
INSERT INTO series_rows SELECT '2026-03-01 00:00Z', 'd', nx_series(), 0 FROM o
SELECT count(*), max(n) FROM series_rows
