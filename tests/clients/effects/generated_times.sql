SET timezone = 'Asia/Tokyo'
SET datestyle = 'ISO, DMY'
CREATE TABLE shifts (n int, note text, began timestamptz, planned timestamp, day date GENERATED ALWAYS AS ('01/02/2026') STORED)
ALTER TABLE shifts ADD epoch timestamptz GENERATED ALWAYS AS ('2026-01-01') STORED
CREATE UNIQUE INDEX ON shifts (n, coalesce(began, 'infinity'))

INSERT INTO shifts VALUES (1) RETURNING day, epoch
INSERT INTO shifts VALUES (1) ON CONFLICT (n, coalesce(began, 'infinity')) DO NOTHING
ALTER TABLE shifts ADD wrong date GENERATED ALWAYS AS (n) STORED
ALTER TABLE shifts ADD wrong date GENERATED ALWAYS AS (note) STORED
ALTER TABLE shifts ADD wrong int GENERATED ALWAYS AS ('many') STORED
CREATE INDEX ON shifts (coalesce(began, planned))
CREATE INDEX ON shifts ((began - planned))
CREATE INDEX ON shifts ((began - INTERVAL '1 day'))
CREATE INDEX ON shifts ((coalesce(began, epoch)::date))
CREATE INDEX ON shifts ((to_timestamp(n)::text))
CREATE INDEX ON shifts (n) WHERE began BETWEEN day AND epoch
CREATE INDEX ON shifts ((day AT TIME ZONE 'UTC'))
CREATE INDEX ON shifts (timezone('UTC', day))
CREATE INDEX ON shifts (n) WHERE began < least('2026-03-01 00:00+00', 'infinity'::date)
CREATE INDEX ON shifts (timezone('UTC', planned), (began - timestamptz '2026-01-01 00:00+00'))
ALTER TABLE shifts ALTER planned TYPE date
ALTER TABLE shifts ADD wrong timestamptz[] GENERATED ALWAYS AS ('{2026-01-01}') STORED -- refused
DROP TABLE shifts
