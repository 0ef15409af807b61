-- One statement a line, for addresses_and_spellings.py.

-- bytea_output
CREATE TABLE blobs (k int PRIMARY KEY, b bytea, t text)
INSERT INTO blobs VALUES (1, '\x00011f20275c61227e7f80ff'), (2, ''), (3, NULL)
SELECT b, b::text FROM blobs WHERE k < 5 ORDER BY k
UPDATE blobs SET t = b::text WHERE k = 1 RETURNING t
SET bytea_output = ESCAPE
SHOW bytea_output
SELECT b, b::text FROM blobs WHERE k < 5 ORDER BY k
UPDATE blobs SET t = b::text WHERE k = 1 RETURNING t
UPDATE blobs SET t = b WHERE k = 1 RETURNING t, b
SELECT b FROM blobs WHERE k = 1
SELECT ARRAY[b], ARRAY[b]::text, array_to_string(ARRAY[b], ','), to_json(b), format('%s', b) FROM blobs WHERE k = 1
SELECT concat(b, k), quote_literal(b), ROW(b, k)::text, row_to_json(blobs), b::text::bytea FROM blobs WHERE k = 1
COPY (SELECT * FROM blobs ORDER BY k) TO STDOUT
COPY (SELECT * FROM blobs ORDER BY k) TO STDOUT (FORMAT csv)
CREATE FUNCTION same(b bytea) RETURNS bytea LANGUAGE plpgsql AS 'BEGIN RETURN b; END'
SELECT same(b) FROM blobs ORDER BY k
RESET bytea_output
SELECT b, b::text FROM blobs WHERE k < 5 ORDER BY k
SET bytea_output = octal

-- Spellings
INSERT INTO blobs SELECT 300 ON CONFLICT DO NOTHING
INSERT INTO blobs SELECT 300 ON CONFLICT (k) DO UPDATE SET t = 'again' RETURNING k, t
SELECT * FROM extract(epoch FROM interval '1 hour')
SELECT k, e::int FROM blobs, extract(day FROM date '2026-01-01' + k) e ORDER BY k, extract(day FROM now())
SELECT n::int FROM blobs JOIN extract('month' FROM date '2026-02-01') AS e (n) ON n = k
SELECT substring('abc' FROM extract(day FROM date '2026-01-02')::int), 1 IS DISTINCT FROM extract(day FROM date '2026-01-01')
CREATE VIEW hour AS SELECT e::int FROM extract(epoch FROM interval '1 hour') e
SELECT * FROM hour
CREATE FUNCTION pick(flag boolean, n int DEFAULT 7) RETURNS int LANGUAGE sql AS 'SELECT CASE WHEN flag THEN n END'
SELECT make_interval(days := 1 + 1), pick(n := 2, flag := 1 = 1 OR false), pick(flag := NULL IS NULL)

-- Extensions
CREATE EXTENSION pgcrypto
CREATE EXTENSION "uuid-ossp"
SELECT length(public.uuid_generate_v4()::text), public.digest('abc', 'sha256')
SELECT digest('a\b', 'sha1'), digest(b, 'sha1'), hmac(b, '\x01', 'sha1'), public.hmac('é\', 'key', 'sha256') FROM blobs ORDER BY k
SELECT k FROM blobs WHERE encode(digest(b, 'sha1'), 'hex') = 'da39a3ee5e6b4b0d3255bfef95601890afd80709'
SELECT hmac('a', '', 'sha384'), hmac('a', repeat('k', 200), 'sha512'), hmac('a', NULL, 'sha1')
SELECT uuid_nil(), uuid_ns_dns(), uuid_ns_url(), uuid_ns_oid(), public.uuid_ns_x500()
SELECT uuid_generate_v3(uuid_ns_dns(), 'é'), public.uuid_generate_v5(uuid_ns_url(), 'x' || k), uuid_generate_v5(NULL, '') FROM blobs ORDER BY k
SELECT public.abs(1)

-- Columns of addresses
CREATE TABLE hosts (k int PRIMARY KEY, a inet UNIQUE, c cidr, m macaddr, o oid, many inet[], nets cidr[], macs macaddr[], oids oid[])
INSERT INTO hosts VALUES (1, '10.0.0.9/32', '10.0.0.9', '08-00-2B-01-02-03', 7, '{10.0.0.9/32,NULL,::1}', '{10,9.0.0.1}', '{08002b010203}', '{1,2}')
INSERT INTO hosts VALUES (2, '10.0.0.10', '10', '0800.2b01.0204', '12', '{9.0.0.1}', '{}', NULL, ARRAY[3])
INSERT INTO hosts (k, a, c, m) VALUES (3, '9.1.2.3/8', '192.168.1', '8:0:2b:1:2:a'), (4, '2001:DB8:0::1/64', '2001:db8::/32', 'ff002b:010203')
INSERT INTO hosts (k, a, c) VALUES (5, '::ffff:1.2.3.4', '::/0'), (6, '::102:304', '224'), (7, '10.200.0.0/8', '0/0'), (8, NULL, NULL), (9, '10.1/16', '9.0.0.0/8')
INSERT INTO hosts (k, a) VALUES (10, '010.0.0.9')
INSERT INTO hosts (k, a) VALUES (10, '10.0.0.256')
INSERT INTO hosts (k, a) VALUES (10, '10.0.0')
INSERT INTO hosts (k, a) VALUES (10, '::1/129')
INSERT INTO hosts (k, a) VALUES (10, 5)
INSERT INTO hosts (k, c) VALUES (10, '10.0.0.1/8')
INSERT INTO hosts (k, m) VALUES (10, '08:00:2b:01:02')
INSERT INTO hosts (k, m) VALUES (10, '0é002b01020')
INSERT INTO hosts (k, o) VALUES (10, 4294967296)
INSERT INTO hosts (k, o) VALUES (10, 'x')
INSERT INTO hosts (k, a) VALUES (10, '10.0.0.10/32') ON CONFLICT (a) DO UPDATE SET o = 13 RETURNING k, a, o, many
CREATE INDEX ON hosts (c)
CREATE INDEX ON hosts (host(a))
SELECT * FROM hosts ORDER BY k
SELECT a, c, m, o, many, nets, macs FROM hosts WHERE k = 1
COPY (SELECT * FROM hosts ORDER BY k) TO STDOUT
SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'hosts'::regclass AND attnum > 0 ORDER BY attnum
SELECT data_type::text, udt_name::text FROM information_schema.columns WHERE table_name = 'hosts' ORDER BY ordinal_position

-- Order and equality
SELECT a FROM hosts ORDER BY a
SELECT a FROM hosts ORDER BY a LIMIT 2
SELECT DISTINCT c FROM hosts ORDER BY c DESC
SELECT DISTINCT ON (a) a, k FROM hosts ORDER BY a, k
SELECT m, count(*) FROM hosts GROUP BY m ORDER BY 1
SELECT many FROM hosts ORDER BY many
SELECT o FROM hosts WHERE o > 5 ORDER BY o
SELECT k FROM hosts WHERE o = 7
SELECT min(a), max(a), array_agg(a ORDER BY a), array_agg(DISTINCT c), count(DISTINCT a) FROM hosts
SELECT min(c), max(c), max(o), min(many) FROM hosts
SELECT percentile_disc(0.2) WITHIN GROUP (ORDER BY a), mode() WITHIN GROUP (ORDER BY a) FROM hosts
SELECT lag(a) OVER (ORDER BY a), min(a) OVER (ORDER BY k), greatest(a, c), least(a, '9.255.0.0'), coalesce(c, a), nullif(a, c) FROM hosts ORDER BY k
SELECT k FROM hosts WHERE a = '10.0.0.9/32'
SELECT k FROM hosts WHERE a = '10.0.0.10/32'::inet
SELECT k FROM hosts WHERE a = 'x'
SELECT k FROM hosts WHERE c = '10.0.0.9'
SELECT k FROM hosts WHERE c = '10.0.0.9/8'
SELECT k FROM hosts WHERE m = '08002B010203'
SELECT k FROM hosts WHERE a > '9.255.0.0' AND a <= '10.0.0.10' ORDER BY k
SELECT k FROM hosts WHERE a BETWEEN '9.255.0.0' AND '10.0.0.10' ORDER BY k
SELECT k FROM hosts WHERE (a, k) > ('10.0.0.9', 1) ORDER BY k
SELECT k FROM hosts WHERE a IN ('10.0.0.9/32', '::1.2.3.4') ORDER BY k
SELECT k FROM hosts WHERE a IN (SELECT c FROM hosts)
SELECT k FROM hosts WHERE a > ALL (SELECT a FROM hosts WHERE k IN (1, 3)) ORDER BY k
SELECT x.k, y.k FROM hosts x JOIN hosts y ON x.a <<= y.c ORDER BY 1, 2
SELECT a = c, a < c, a IS DISTINCT FROM c, c = ANY (many), a > ANY (many), many @> '{::0:1}' FROM hosts ORDER BY k
SELECT a FROM hosts UNION SELECT c FROM hosts ORDER BY 1
SELECT u FROM hosts, unnest(many) u ORDER BY u

-- Casts, operators and functions
SELECT a::text, c::text, m::text, a::cidr, c::inet, nets::inet[], many::text[], many::text, many[1], many || a FROM hosts ORDER BY k
SELECT array_append(many, c), array_position(many, c), many || nets, array_remove(many, inet '::0:1') FROM hosts ORDER BY k
SELECT concat(a, c), format('%s', a), 'x' || a, to_json(a), to_json(many), text(a), array_to_string(many, ' ') FROM hosts ORDER BY k
SELECT host(a), masklen(a), family(a), network(a), broadcast(a), netmask(a), hostmask(c), abbrev(a), trunc(m) FROM hosts ORDER BY k
SELECT set_masklen(a, 12), set_masklen(c, 5), set_masklen(a, -1), inet_same_family(a, c), ~a, a + 300, 1 + a, a - 1 FROM hosts ORDER BY k
SELECT abbrev(c), inet_merge(a, c), a & c, a | '0.0.0.255', a - c FROM hosts WHERE family(a) = 4 ORDER BY k
SELECT a << c, a <<= c, c >> a, c >>= a, a && c, a << '10.0.0.0/8', a <<= '10/8'::cidr, inet '10.0.0.1' << c FROM hosts ORDER BY k
SELECT k FROM hosts WHERE a << '10.0.0.0/8' ORDER BY k
SELECT host('10.0.0.1/8'), '10.0.0.1'::inet << '10.0.0.0/8'::inet, macaddr '08002b-010203', host(inet_client_addr()) = 'x' AND false
SELECT '1.2.3.4/32'::inet, cidr '128.1', '{::0:1}'::pg_catalog.inet[], inet '9.0.0.0' < inet '10.0.0.0', pg_typeof(NULL::cidr)::text
SELECT a & c FROM hosts
SELECT a + 5000000000 FROM hosts
SELECT set_masklen(a, 33) FROM hosts
SELECT a::int FROM hosts
SELECT m::inet FROM hosts

-- Definitions
CREATE TABLE leases (a inet PRIMARY KEY DEFAULT '10.0.0.9'::inet REFERENCES hosts (a) CHECK (a << '10.0.0.0/8' AND a > '9.0.0.0'), t text, o oid DEFAULT 0)
INSERT INTO leases (t) VALUES ('1.2.3.4/32')
INSERT INTO leases VALUES ('9.1.2.3/8')
INSERT INTO leases VALUES ('10.9.9.9')
ALTER TABLE leases ALTER t TYPE inet USING t::inet
ALTER TABLE leases ADD m macaddr NOT NULL DEFAULT '08002b010203'
ALTER TABLE leases ADD n cidr GENERATED ALWAYS AS (network(set_masklen(a, 24))) STORED
UPDATE leases SET a = a + 1 WHERE a = '10.0.0.9/32' RETURNING *
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'leases_a_check'
CREATE VIEW locals AS SELECT a, many, network(a) FROM hosts WHERE a <<= '8.0.0.0/6'
SELECT * FROM locals ORDER BY a
CREATE TABLE copied AS SELECT a, c, m, many FROM hosts
SELECT * FROM copied ORDER BY a
CREATE TEMP TABLE staged (a inet, m macaddr, many inet[])
INSERT INTO staged SELECT a, m, many FROM hosts
SELECT a::inet, m FROM staged ORDER BY 1
CREATE FUNCTION after(a inet) RETURNS inet LANGUAGE plpgsql AS 'DECLARE b inet := a + 1; BEGIN RETURN b; END'
SELECT after(a), after(c) FROM hosts ORDER BY 1

-- A hypertable, with addresses as tags and as fields
CREATE TABLE flows (time timestamptz NOT NULL, a inet NOT NULL, c cidr, m macaddr, o oid, many inet[], PRIMARY KEY (time, a))
INSERT INTO flows SELECT '2026-01-01', a, c, m, o, many FROM hosts WHERE a IS NOT NULL
INSERT INTO flows VALUES ('2026-01-01', '10.0.0.9/32')
INSERT INTO flows VALUES ('2026-01-02', '10.0.0.9/32', '11', '08002b010203', 5)
INSERT INTO flows VALUES ('2026-01-02', 'x')
UPDATE flows SET c = '12' WHERE a = '10.0.0.10/32'
DELETE FROM flows WHERE a < '10.0.0.0/8'
SELECT * FROM flows ORDER BY a, time
SELECT a, count(*) FROM flows WHERE a > '10.0.0.9' OR o = 5 GROUP BY a ORDER BY a
SELECT DISTINCT ON (a) a, time FROM flows ORDER BY a, time DESC
SELECT min(a), max(a) FROM flows
SELECT a FROM flows WHERE c = '11.0.0.0/8' AND o = 5
