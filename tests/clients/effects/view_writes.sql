CREATE SCHEMA shop; SET search_path = shop
CREATE TABLE items (id serial PRIMARY KEY, name text, price int DEFAULT 5, is_gone bool DEFAULT false)
CREATE TABLE offers (item int PRIMARY KEY, cut int); INSERT INTO offers VALUES (1, 1), (3, 2)
CREATE VIEW live AS SELECT * FROM items WHERE NOT is_gone OR price < 0
CREATE VIEW tags (label, cost, nr, gross) AS SELECT name, l.price, id, price + 1 FROM live l WHERE price < 100 ORDER BY 1
CREATE VIEW swapped AS SELECT id AS price, price AS id FROM items
CREATE VIEW offered AS SELECT id, name FROM items i WHERE EXISTS (SELECT 1 FROM offers o WHERE o.item = i.id)
CREATE VIEW total AS SELECT count(*) FROM items; CREATE VIEW few AS SELECT * FROM items LIMIT 1; CREATE VIEW kinds AS SELECT DISTINCT name FROM items
CREATE VIEW spread AS SELECT id, generate_series(1, 2) FROM items; CREATE VIEW ranks AS SELECT id, rank() OVER () FROM items; CREATE VIEW pairs AS SELECT * FROM items, offers
SELECT table_name, is_updatable, is_insertable_into FROM information_schema.views WHERE table_schema = 'shop' ORDER BY 1
SELECT column_name, is_updatable FROM information_schema.columns WHERE table_name = 'tags' AND table_schema = 'shop' ORDER BY 1
CREATE VIEW guarded AS SELECT * FROM items WHERE price > 0 WITH CHECK OPTION

SET search_path = shop
INSERT INTO tags VALUES ('a', 10), ('b', DEFAULT) RETURNING *
INSERT INTO live (name, is_gone) VALUES ('c', true) RETURNING id, live.name
INSERT INTO tags SELECT 'd', 500
INSERT INTO tags DEFAULT VALUES RETURNING nr
INSERT INTO tags (nr, cost) VALUES (1, 7) ON CONFLICT (nr) DO UPDATE SET cost = tags.cost + excluded.gross RETURNING *
UPDATE tags SET cost = gross * 2 WHERE nr = 1 OR nr > 2 RETURNING tags.*, -cost
UPDATE tags t SET (label, cost) = ('x', t.cost - cut) FROM offers WHERE item = t.nr RETURNING *
UPDATE swapped SET id = id + price WHERE price = 2 RETURNING *
INSERT INTO items VALUES (99); UPDATE live SET price = DEFAULT WHERE id = 99
DELETE FROM items WHERE id = 99 RETURNING *
UPDATE live SET price = 6 WHERE live.id IN (SELECT live.id FROM live ORDER BY id LIMIT 1)
UPDATE tags SET cost = (SELECT cut FROM offers WHERE item = tags.nr) WHERE nr = 1
UPDATE offered SET name = name || '!'
UPDATE tags SET gross = 1
UPDATE tags SET price = 1
DELETE FROM tags WHERE is_gone
DELETE FROM tags RETURNING tags.name
BEGIN
DELETE FROM swapped WHERE EXISTS (SELECT 1 FROM offers WHERE item = id) RETURNING *
ROLLBACK
DELETE FROM tags RETURNING to_json(tags) -- refused
DELETE FROM total
DELETE FROM few
CREATE VIEW sampled AS SELECT * FROM items TABLESAMPLE bernoulli (0)
DELETE FROM sampled
DELETE FROM spread
PREPARE reprice AS UPDATE tags SET cost = $1 WHERE nr = $2 RETURNING gross
ALTER TABLE items RENAME price TO amount; ALTER TABLE items ADD cost int; ALTER TABLE items RENAME TO goods
EXECUTE reprice(8, 2)
WITH d AS (DELETE FROM tags t USING offers WHERE t.nr = item RETURNING t.label) INSERT INTO tags SELECT label FROM d
BEGIN
DELETE FROM tags
ROLLBACK

SET search_path = shop
SELECT * FROM goods ORDER BY id
CREATE TABLE heat (time timestamptz, site text, v float8, PRIMARY KEY (time, site)) USING series; CREATE VIEW home AS SELECT time AS at, site, v AS degrees FROM heat WHERE site = 'a'
INSERT INTO home VALUES ('2026-01-01Z', 'a', 1), ('2026-01-01Z', 'b', 2) RETURNING degrees
UPDATE home SET degrees = degrees + 5 RETURNING degrees
DELETE FROM home WHERE at > '2025-01-01Z'
SELECT site, v FROM heat
CREATE TABLE loose (a int, b text); CREATE VIEW loosely AS SELECT * FROM loose WHERE a > 0
INSERT INTO loosely VALUES (1, 'a'), (0, 'b')
DELETE FROM loosely RETURNING *
CREATE VIEW numbered AS SELECT a, 1 AS one FROM loose
UPDATE numbered n SET a = (SELECT g FROM generate_series(1, 3) g ORDER BY n.one, g DESC LIMIT 1) RETURNING *
CREATE VIEW signed AS SELECT a, (1) AS one, -1 AS less FROM loose
UPDATE signed n SET a = (SELECT g FROM generate_series(1, 4) g ORDER BY n.one, n.less, g DESC LIMIT 1) RETURNING *
CREATE TABLE twin (id int PRIMARY KEY); INSERT INTO twin VALUES (1); CREATE VIEW twins AS SELECT id FROM twin a NATURAL JOIN twin b
ALTER TABLE twin ADD later int
TABLE twins
