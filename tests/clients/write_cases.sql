-- Each line runs on every kind of table, and then its rows are compared. `t` has a key or equal rows.
-- What does depend on the kind is in write_cases.py and docs/design/table-kinds.md.
INSERT INTO t (time, k) VALUES ('2024-03-01', 'z') RETURNING *
INSERT INTO t SELECT time + interval '1 second', k, n, s FROM t RETURNING n + 1
INSERT INTO t VALUES (NULL, 'z', 1, 'x')
INSERT INTO t VALUES ('2024-01-01', 'a', 9, 'x') ON CONFLICT DO NOTHING
INSERT INTO t VALUES ('2024-01-01', 'a', 9, 'x') ON CONFLICT (time, k) DO UPDATE SET n = t.n + excluded.n RETURNING *
INSERT INTO t VALUES ('2024-01-01', 'a', 9, 'x') ON CONFLICT (time, k) DO UPDATE SET (n, s) = (SELECT 4, 'y')
INSERT INTO t VALUES ('2024-01-01', 'a', 9, 'x') ON CONFLICT (time, k) DO UPDATE SET k = 'z'
INSERT INTO t VALUES ('2024-01-01', 'a', 9, 'x') ON CONFLICT (time, k) DO UPDATE SET time = '2024-03-01'
INSERT INTO t VALUES ('2024-01-01', 'a', 9, 'x') ON CONFLICT (time, k) DO UPDATE SET k = 'b'
INSERT INTO t VALUES ('2024-01-01', 'a', 9, 'x') ON CONFLICT ON CONSTRAINT t_pkey DO UPDATE SET time = excluded.time, k = excluded.k, s = DEFAULT
INSERT INTO t (time, k, n) VALUES ('2024-01-01', 'a', 9), ('2024-01-01', 'y', 8), ('2024-01-01', 'b', 7) ON CONFLICT (k, time) DO UPDATE SET n = excluded.n WHERE t.n > 1 RETURNING *
INSERT INTO t (time, k, n) VALUES ('2024-01-01', 'y', 8), ('2024-01-01', 'y', 9), ('2024-01-01', 'x', 2), ('2024-01-01', 'w', NULL) ON CONFLICT DO NOTHING RETURNING k
INSERT INTO t (time, k, n) VALUES ('2024-01-01', 'y', 2), ('2024-01-01', 'x', NULL) ON CONFLICT (time, n) DO UPDATE SET s = excluded.k RETURNING *
INSERT INTO t (time, k, n) VALUES ('2024-01-01', 'y', 2) ON CONFLICT (time, k) DO NOTHING
INSERT INTO t (time, k, n) VALUES ('2024-01-01', 'a', 9) ON CONFLICT (time, k) WHERE n > 0 DO UPDATE SET n = 2
INSERT INTO t (time, k, n) VALUES ('2024-01-01', 'a', 9) ON CONFLICT (time, k) DO UPDATE SET n = 1000
INSERT INTO t (time, k, n) VALUES ('2024-03-01', 'z', 1000)
INSERT INTO t (time, k, s) VALUES ('2024-03-01', 'y', 'skip'), ('2024-03-01', 'z', 'x')
UPDATE t SET n = 1000 WHERE k = 'b'
UPDATE t SET n = 2 WHERE n = 1
UPDATE t SET s = CASE k WHEN 'b' THEN 'skip' END RETURNING k
UPDATE t SET n = n + 1, s = DEFAULT WHERE k = 'a' RETURNING *
UPDATE t SET (n, s) = (SELECT max(n), min(name) FROM u WHERE u.k = t.k)
UPDATE t SET (n, s) = ROW(4, NULL) WHERE n IS NULL
UPDATE t SET (n, s) = (SELECT 1)
UPDATE t SET n = 1, n = 2
UPDATE t SET k = k || 'x' WHERE n = 1 RETURNING k, s
UPDATE t SET k = 'b' WHERE n = 1
UPDATE t SET k = NULL
UPDATE t SET time = time + interval '1 hour' RETURNING time, n
UPDATE t SET time = time - interval '3 years', k = 'moved' || k, n = -n WHERE k = 'a'
UPDATE t SET time = '2024-01-02' WHERE n = 1
UPDATE t SET time = '2024-01-02 03:00+03' WHERE n = 2
UPDATE t SET time = '2024-05-05'
UPDATE t SET time = time, k = k, n = 7
UPDATE t SET time = NULL
UPDATE t SET time = now() WHERE false RETURNING *
UPDATE t SET n = u.n FROM u WHERE u.k = t.k RETURNING t.time, t.n, u.name
UPDATE t SET n = t.n + 10 FROM u, u AS v
UPDATE t SET k = u.name FROM u WHERE u.k = t.k RETURNING t.k, u.k
UPDATE t AS m SET time = m.time + u.n * interval '1 minute' FROM u WHERE u.k = m.k AND m.n IS DISTINCT FROM 3
UPDATE t SET n = later.n FROM t AS later WHERE later.k = t.k AND later.time = t.time + interval '1 day'
UPDATE t SET n = 0 FROM u, u AS v RETURNING t.n
WITH late AS (SELECT max(time) AS at FROM t) UPDATE t SET time = at + interval '1 day' FROM late WHERE time = at
DELETE FROM t WHERE n = 1 RETURNING *
DELETE FROM t WHERE k = 'a' AND time < '2024-01-02'
DELETE FROM t USING u WHERE u.k = t.k AND t.s = 'p' RETURNING t.n, u.name
DELETE FROM t USING u, u AS v WHERE t.n IS NULL
DELETE FROM t USING u WHERE false RETURNING u.name
MERGE INTO t USING u ON u.k = t.k WHEN MATCHED AND t.n = 1 THEN UPDATE SET n = u.n WHEN MATCHED THEN DELETE
MERGE INTO t USING u ON u.k = t.k AND t.n = 3 WHEN MATCHED THEN UPDATE SET time = '2024-03-01', k = t.k WHEN NOT MATCHED THEN INSERT (time, k, n) VALUES ('2024-04-01', u.name, u.n)
MERGE INTO t USING u ON true WHEN MATCHED THEN UPDATE SET s = 'twice'
MERGE INTO t USING u ON false WHEN NOT MATCHED THEN INSERT VALUES ('2024-01-01', u.k, u.n, DEFAULT)
MERGE INTO t USING u ON false WHEN NOT MATCHED THEN INSERT (k) VALUES (u.k)
WITH gone AS (DELETE FROM t WHERE k = 'b' RETURNING *) INSERT INTO t (time, k, n) SELECT time + interval '9 days', k, n FROM gone
TRUNCATE t
