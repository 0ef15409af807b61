-- Each line runs on a new table `t` of every kind. Then its columns, checks and rows are compared.
-- A comment names a SQLSTATE, and the kinds that fail with it instead; docs/sql/statements.md lists those.
ADD x bigint, ADD COLUMN IF NOT EXISTS n text, ADD field double precision
ADD n bigint
ADD x bigint NOT NULL
ADD x bigint NOT NULL DEFAULT 7 CHECK (x > n), ADD y numeric(4, 1) DEFAULT 1.25
ADD x bigint DEFAULT 1 CHECK (x > n)
ADD x boolean DEFAULT random() < 2
ADD x bigint DEFAULT 'many'
ADD x bigint DEFAULT 1, DROP nothing
ADD x bigint GENERATED ALWAYS AS (n * 2) STORED; UPDATE t SET n = 4 WHERE n = 1 -- 0A000 series, keyless
ADD x bigint NOT NULL GENERATED ALWAYS AS (n) STORED -- 0A000 series, keyless
ADD x bigint GENERATED ALWAYS AS (n) STORED; ALTER TABLE t ALTER s TYPE bigint USING length(s), ALTER s DROP DEFAULT -- 0A000 series, keyless
ADD x serial; UPDATE t SET x = sign(x) -- 0A000 series, keyless
DROP n, DROP IF EXISTS nothing
DROP s, ADD s bigint DEFAULT 1
DROP IF EXISTS x, ADD x bigint DEFAULT 1
DROP k -- 55006 series
RENAME n TO m; UPDATE t SET m = 5
RENAME n TO m; UPDATE t SET m = 100
RENAME n TO s
RENAME time TO at -- 55006 series, keyless
RENAME TO other; ALTER TABLE other RENAME TO t
ALTER n SET NOT NULL
ALTER n SET DEFAULT 9, ALTER s DROP DEFAULT; INSERT INTO t (time, k) VALUES ('2024-03-01', 'z')
ALTER n TYPE bigint
ALTER n TYPE double precision USING n / 4.0
ALTER n TYPE numeric(5, 2); UPDATE t SET n = 100
ALTER n TYPE numeric(2, 2)
ALTER n TYPE bigint USING n * 50
ALTER n TYPE bigint USING coalesce(n, 0), ALTER n SET NOT NULL
ALTER n TYPE jsonb USING to_jsonb(n), DROP CONSTRAINT small
ALTER n TYPE double precision; ALTER TABLE t DROP CONSTRAINT small, ALTER n TYPE text
ALTER n TYPE date USING NULL
ALTER n TYPE date
ALTER k TYPE bigint USING ascii(k)
ALTER k TYPE text USING 'same'
ALTER k TYPE text USING s
ALTER k TYPE uuid USING k::uuid
ALTER nothing TYPE text
ALTER time TYPE timestamptz USING time + interval '1 day' -- 0A000 series, keyless
ADD CHECK (n > 0), ADD CHECK (n > -1), ADD CHECK (k <> '' AND time > '2020-01-01 00:00+00')
ADD CHECK (n > 1)
ADD CHECK (n)
ADD CHECK (nothing > 0)
ADD CONSTRAINT small CHECK (n > 0)
ADD CHECK (n > 1) NOT VALID; INSERT INTO t (time, k, n) VALUES ('2024-03-01', 'z', 1)
ADD CHECK (n > 1) NOT VALID; ALTER TABLE t ALTER n TYPE double precision
ADD CHECK (n > 1) NOT VALID; ALTER TABLE t VALIDATE CONSTRAINT t_n_check
ADD CHECK (n > 1) NOT VALID; DELETE FROM t WHERE n = 1; ALTER TABLE t VALIDATE CONSTRAINT t_n_check
DROP CONSTRAINT small, DROP CONSTRAINT IF EXISTS nothing; UPDATE t SET n = 100
DROP CONSTRAINT nothing
DROP CONSTRAINT IF EXISTS t_pkey -- 0A000 series
RENAME CONSTRAINT small TO little
ADD PRIMARY KEY (time, k), DROP s
ADD UNIQUE (time, n) -- 0A000 series, keyless
DISABLE TRIGGER ALL, SET (fillfactor = 50)
