SET TIME ZONE 'Asia/Tokyo'; SET DateStyle = 'ISO, DMY'
CREATE TABLE terms (id int PRIMARY KEY, at timestamptz DEFAULT '2026-01-02 00:00' CHECK (at >= '2026-01-02'), day date)
ALTER TABLE terms ALTER day SET DEFAULT '01/02/2026', ADD CHECK (day <> date '03/02/2026')
ALTER TABLE terms ADD is_late bool GENERATED ALWAYS AS (day > '01/02/2026') STORED, ADD until timestamptz DEFAULT '9999-12-31'
ALTER TABLE terms ADD ever timestamp DEFAULT 'infinity', ADD note text DEFAULT '01/02/2026' CHECK (note = '01/02/2026')
CREATE UNIQUE INDEX ON terms (day) WHERE day > '01/02/2026'

SET TIME ZONE 'UTC'
INSERT INTO terms (id) VALUES (1), (2) RETURNING at, day, is_late, until, ever::text, note
INSERT INTO terms (id, at) VALUES (3, '2026-01-01 14:59')
INSERT INTO terms (id, day) VALUES (4, '2026-02-03')
INSERT INTO terms (id, day) VALUES (5, '2026-03-02')
INSERT INTO terms (id, day) VALUES (6, '2026-03-02')
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'terms'::regclass ORDER BY conname
SELECT column_default FROM information_schema.columns WHERE table_name = 'terms' ORDER BY ordinal_position

SET TIME ZONE 'Asia/Tokyo'
CREATE VIEW binned AS SELECT date_bin('1 day', at, '2026-01-01'), count(*) FROM terms GROUP BY date_bin('1 day', at, '2026-01-01')
CREATE VIEW past AS SELECT DISTINCT until < 'now' AS is_past FROM terms GROUP BY until < 'now' ORDER BY until < 'now'
CREATE VIEW counted AS SELECT (SELECT count(*) FROM terms WHERE at >= '2026-01-02') a, (SELECT count(*) FROM terms WHERE at >= '2026-01-02') b
CREATE VIEW dated AS SELECT date('2026-01-02'), '2026-02-01 12:00' BETWEEN day + time '06:00' AND day AS is_within FROM terms WHERE id = 1
CREATE TABLE leases (id int PRIMARY KEY, k int, at timestamp); CREATE UNIQUE INDEX ON leases (k, coalesce(at, '1970-01-01'))

SET TIME ZONE 'UTC'
SELECT * FROM binned, past, counted, dated
INSERT INTO leases VALUES (1, 1), (2, 1) ON CONFLICT (k, coalesce(at, '1970-01-01')) DO NOTHING
