CREATE TABLE codes (id int PRIMARY KEY, code char(3), rank int)
CREATE UNIQUE INDEX ON codes (rank) WHERE code LIKE '%a'
CREATE UNIQUE INDEX ON codes (octet_length(code))
INSERT INTO codes VALUES (1, 'a', 1)
ALTER TABLE codes ALTER code TYPE text

INSERT INTO codes VALUES (2, 'ba', 1)
INSERT INTO codes VALUES (3, 'abc', 3) ON CONFLICT DO NOTHING
CREATE TABLE leases (n int, ends timestamp, state varchar(9), day text CHECK (day::date > '2026-01-15'))
CREATE UNIQUE INDEX ON leases (COALESCE(ends, 'infinity'::timestamp without time zone))
CREATE UNIQUE INDEX ON leases (GREATEST((n)::numeric, 1.5)) WHERE ((state)::text = ANY ((ARRAY['new'::character varying, 'open'::character varying])::text[]))
CREATE UNIQUE INDEX ON leases ((n::numeric))
CREATE INDEX ON leases ((ARRAY[ends]::timestamptz[]::text))
INSERT INTO leases VALUES (1, NULL, 'new')
INSERT INTO leases VALUES (2) ON CONFLICT (coalesce(ends, 'infinity')) DO NOTHING
INSERT INTO leases VALUES (0, '2026-01-01', 'open') ON CONFLICT (greatest(n, 1.5)) WHERE state IN ('new', 'open') DO NOTHING
INSERT INTO leases VALUES (1) ON CONFLICT (n) DO NOTHING
CREATE UNIQUE INDEX ON leases ((n / 2))
INSERT INTO leases VALUES (0, '2026-01-01') ON CONFLICT ((n::numeric / 2)) DO UPDATE SET n = excluded.n
CREATE UNIQUE INDEX ON leases (greatest(state, '5'))
INSERT INTO leases VALUES (9, '2026-01-02', '7') ON CONFLICT (greatest(state::numeric, '5')) DO NOTHING
UPDATE leases SET day = '01/02/2026'
SET datestyle = 'ISO, DMY'
UPDATE leases SET day = '01/02/2026'
CREATE SEQUENCE batches
CREATE TABLE batch_log (time timestamptz NOT NULL, batch text DEFAULT 'B' || nextval('batches')) USING series -- refused
DROP TABLE codes, leases
DROP SEQUENCE batches
CREATE TABLE offers (n int, price numeric)
CREATE UNIQUE INDEX ON offers (n) WHERE price > 0::numeric
CREATE UNIQUE INDEX ON offers (n) WHERE n > 5
INSERT INTO offers VALUES (1, 1)
INSERT INTO offers VALUES (1, 1) ON CONFLICT (n) WHERE price > 0 AND n > 5 DO NOTHING
PREPARE offer (int) AS INSERT INTO offers VALUES ($1, 1) ON CONFLICT (n) WHERE price > 0 AND n = $1 DO NOTHING
EXECUTE offer (1)
DROP TABLE offers
CREATE TABLE bids (n int, price numeric, amount int, id int UNIQUE)
CREATE UNIQUE INDEX ON bids (n) WHERE price > 0::numeric
CREATE UNIQUE INDEX ON bids (n) WHERE amount > 0
INSERT INTO bids VALUES (1, 1, 1, 1) ON CONFLICT ((id::int)) DO NOTHING
INSERT INTO bids VALUES (1, 0, 1), (1, 1, 0) ON CONFLICT (n) WHERE price > 0 AND amount > 0 DO UPDATE SET price = 0
SELECT * FROM bids ORDER BY amount
DROP TABLE bids
