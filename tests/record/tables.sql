-- The tables that the record and the random expressions read. One statement a line.
-- A line that begins with "cnosdb:", "mode:" or "postgresql:" is for those servers alone.
CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad')
CREATE TABLE o (id integer PRIMARY KEY, grp integer, i2 smallint, i4 integer, i8 bigint, f4 real, f8 double precision, n82 numeric(8, 2), num numeric, bo boolean, tx text, tn text, vc varchar(10), ch char(3), byt bytea, da date, tm time, ts timestamp, tz timestamptz, iv interval, uu uuid, js json, jb jsonb, en mood, ia integer[], ta text[], fa double precision[])
INSERT INTO o VALUES (1, 1, 1, 2, 3, 0.5, 0.25, 1.25, 2.5, true, 'abc', '2', 'Ab c', 'abc', '\x6162', '2024-01-31', '10:20:30', '2024-01-31 10:20:30.5', '2024-01-31 10:00:00+00', '1 day 02:00:00', '00000000-0000-0000-0000-000000000001', '{"b": 1, "a": [1, 2]}', '{"a": {"b": 2}, "abc": 1}', 'sad', '{1,2,3}', '{a,abc}', '{1.5,2,4}')
INSERT INTO o VALUES (2, 1, 3, 7, 10, 2.5, 1.5, 3.5, 0.125, false, 'b,a é', '10', 'x', 'xyz', '\x63', '2023-12-25', '23:59:59.25', '2023-12-25 00:00:00', '2024-01-31 10:01:30+00', '1 mon', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '{"a": "x"}', '{"a": [1, "x", null]}', 'glad', '{7,2,2}', '{b,c}', '{0.5,1,3}')
INSERT INTO o (id, grp) VALUES (3, 2)
CREATE TABLE a (id integer PRIMARY KEY, k integer, x integer, name text)
INSERT INTO a VALUES (1, 1, 10, 'one'), (2, 1, -25, 'two'), (3, 2, 30, NULL), (4, NULL, NULL, 'four')
CREATE TABLE b (id integer PRIMARY KEY, k bigint, y double precision, label text)
INSERT INTO b VALUES (1, 1, 1.5, 'one'), (2, 2, -2.5, 'zwei'), (5, 3, NULL, '5')
CREATE TABLE "Mixed" ("Id" integer PRIMARY KEY, "a b" text, "x.y" integer, value integer)
INSERT INTO "Mixed" VALUES (1, 'p', 2, 3)
cnosdb: CREATE TABLE m (time timestamptz, host text, v double precision, n bigint, state text, PRIMARY KEY (time, host)) USING series
mode, postgresql: CREATE TABLE m (time timestamptz, host text, v double precision, n bigint, state text, PRIMARY KEY (time, host))
INSERT INTO m VALUES ('2024-01-01 00:00Z', 'a', 1, 10, 'on'), ('2024-01-01 00:01Z', 'a', 3, 20, 'on'), ('2024-01-01 00:02Z', 'a', 2, 5, 'off'), ('2024-01-01 00:05Z', 'a', 6, 9, 'on'), ('2024-01-01 00:00:30Z', '1', 4.5, NULL, NULL), ('2024-01-01 00:03Z', '1', NULL, 7, 'off')
cnosdb, mode: CREATE TABLE s (id BIGINT, s_i BIGINT, s_u BIGINT UNSIGNED, s_f DOUBLE, s_b BOOLEAN, s_t STRING, s_d DATE, s_uu UUID, s_g GEOMETRY(POINT, 0), TAGS(s_tag))
postgresql: CREATE TABLE s (time timestamptz, s_tag text, id bigint, s_i bigint, s_u numeric(20, 0), s_f float8, s_b boolean, s_t text, s_d date, s_uu uuid, s_g text)
INSERT INTO s (time, s_tag, id, s_i, s_u, s_f, s_b, s_t, s_d, s_uu, s_g) VALUES ('2024-01-31 10:00Z', '2', 1, 2, 3, 1.5, true, 'abc', '2024-01-31', '00000000-0000-0000-0000-000000000001', 'POINT(1 2)'), ('2024-01-31 11:30Z', '2', 2, -7, 10, -2.5, false, 'b', '2023-12-25', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', 'POINT(3 4)')
INSERT INTO s (time, s_tag, id) VALUES ('2024-02-01 00:00Z', '2', 3)
CREATE VIEW av AS SELECT id, k, x * 2 AS twice, 1 AS one, 1.5 AS half, name FROM a
CREATE TEMP TABLE tmp (id integer, t_i2 smallint, t_i4 integer, t_f4 real, t_n numeric(8, 2), t_vc varchar(10), t_d date, t_tm time, t_ts timestamp, t_tz timestamptz, t_iv interval)
INSERT INTO tmp VALUES (1, 1, 2, 0.5, 1.25, 'abc', '2024-01-31', '10:20:30', '2024-01-31 10:20:30.5', '2024-01-31 10:00:00+00', '1 day 02:00:00'), (2, -3, -7, -2.5, -3.5, '10', '2023-12-25', '00:00:00', '2023-12-25 00:00:00', '2024-07-01 00:00:00+00', '-90 minutes')
INSERT INTO tmp (id) VALUES (3)
