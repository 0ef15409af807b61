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
