-- One statement a line, for geography.py. A line that begins with a SQLSTATE must fail with it, and in PostGIS at all.
CREATE EXTENSION postgis
CREATE EXTENSION earthdistance CASCADE
CREATE FUNCTION depot() RETURNS public.earth LANGUAGE sql AS 'SELECT ll_to_earth(0, 0)'
DROP EXTENSION cube CASCADE
42883 SELECT depot()
CREATE EXTENSION earthdistance CASCADE
CREATE EXTENSION ltree
SELECT extname, extversion FROM pg_extension ORDER BY 1

-- Notations and accessors
CREATE TABLE shapes (k int PRIMARY KEY, g geometry)
INSERT INTO shapes VALUES (1, 'point(1 1)'), (2, 'LINESTRING(0 0,3 4,3 6)'), (3, 'POLYGON((0 0,4 0,4 4,0 4,0 0),(2 1,3 1,3 2,2 1))'), (4, 'MULTIPOINT(1 1,(9 9))'), (5, 'MULTILINESTRING((0 0,4 0),(5 5,6 7))'), (6, 'MULTIPOLYGON(((3 3,6 3,6 6,3 3)),((4 0,5 0,5 1,4 0)))'), (7, 'POINT(4 0)'), (8, 'POINT EMPTY'), (9, NULL)
INSERT INTO shapes VALUES (10, 'GEOMETRYCOLLECTION(POINT(1 2),LINESTRING(1 1,2 3))'), (11, 'SRID=4326;POINT(13.123456789012 -52.5 34)'), (12, 'SRID=3857;LINESTRING Z(0 0 1,1e-9 2 3)'), (13, '00000000014000000000000000c010000000000000'), (14, '{"type": "MultiPoint", "coordinates": [[1, 2], [3, 4.5]]}'), (15, 'POLYGON EMPTY')
SELECT g, g::text, g::bytea, ST_AsBinary(g), ST_AsText(g), ST_AsText(g, 2), ST_AsEWKT(g), ST_AsGeoJSON(g), g::jsonb FROM shapes ORDER BY k
SELECT ST_GeomFromWKB(ST_AsBinary(g), ST_SRID(g)) = g, ST_GeomFromEWKB(ST_AsEWKB(g)) = g, ST_GeomFromEWKT(ST_AsEWKT(g)) = g, ST_AsEWKT(ST_GeomFromGeoJSON(ST_AsGeoJSON(g))) FROM shapes ORDER BY k
SELECT GeometryType(g), ST_GeometryType(g), ST_IsEmpty(g), ST_IsValid(g), ST_NPoints(g), ST_NumPoints(g), ST_NumGeometries(g), ST_XMin(g), ST_XMax(g), ST_YMin(g), ST_YMax(g), ST_Area(g), ST_Length(g), ST_Perimeter(g) FROM shapes ORDER BY k
SELECT ST_AsEWKT(ST_GeometryN(g, 2)), ST_AsEWKT(ST_StartPoint(g)), ST_AsEWKT(ST_EndPoint(g)), ST_AsEWKT(ST_PointN(g, -2)), ST_AsEWKT(ST_Envelope(g)), ST_AsEWKT(ST_Multi(g)), ST_AsEWKT(ST_Force2D(g)), ST_AsEWKT(ST_Centroid(g), 6) FROM shapes ORDER BY k
SELECT ST_X(g), ST_Y(g), ST_Z(g), to_json(g)::text, jsonb_build_object('at', g)::text FROM shapes WHERE GeometryType(g) = 'POINT' ORDER BY k
SELECT ST_Point(1, 2.5), ST_Point(1, 2, srid => 4326), ST_MakePoint(1, 2, 3), ST_PointZ(1, 2, 3, 4326), public.ST_MakeEnvelope(1, 2, 3, 4, 4326), ST_MakePolygon('LINESTRING(0 0,1 0,1 1,0 0)'), ST_GeomFromText('POINT(1 2)'), ST_GeomFromText('POINT(1 2)', 4326)
SELECT 'POINT(190 100)'::geography, ST_GeogFromText('POINT(-180 2)'), ST_GeogFromWKB(ST_AsBinary('POINT(1 2)'::geography)), ST_SetSRID(ST_Point(1, 2), 4326)::geography::geometry, 'POINT(1 2)'::geometry(Point, 4326), coalesce(ST_Point(1, 2), 'POINT(0 0)'::geography)
SELECT ST_AsText(ST_MakeLine(g ORDER BY k DESC)), ST_AsText(ST_Collect(g ORDER BY k) FILTER (WHERE k IN (1, 7, 9))), ST_MakeLine(g) FILTER (WHERE k = 9), ST_AsText(ST_MakeLine(array_agg(g ORDER BY k))) FROM shapes WHERE k IN (1, 2, 4, 7, 9)
SELECT ST_AsText(ST_MakeLine(g) OVER (ORDER BY k)), ST_AsText(ST_MakeLine(g, 'LINESTRING(1 1,2 2)')), ST_AsText(ST_Collect(g, 'POINT(5 5)')), ST_AsText(ST_Collect(NULL, g)), lag(g) OVER (ORDER BY k) FROM shapes WHERE k IN (1, 2, 7) ORDER BY k
SELECT ST_GeoHash(g), ST_GeoHash(g, 5) FROM (VALUES ('POINT(0 0)'::geometry), ('POINT(180 90)'), ('POINT(-180 -90)'), ('POINT(-126 48)'), ('LINESTRING(13.1 52.1,13.11 52.11)'), ('POINT EMPTY')) v (g)
SELECT ST_AsText(ST_GeomFromGeoHash('u33')), ST_AsText(ST_PointFromGeoHash('9qqj7nmxncgyy4d0dbxqz0'), 10), ST_AsText(ST_PointFromGeoHash('U33DC', 2))

-- Relations
SELECT a.k, string_agg(concat(ST_Intersects(a.g, b.g)::int, ST_Disjoint(a.g, b.g)::int, ST_Contains(a.g, b.g)::int, ST_Within(a.g, b.g)::int, ST_Covers(a.g, b.g)::int, ST_CoveredBy(a.g, b.g)::int, ST_Equals(a.g, b.g)::int, ST_Touches(a.g, b.g)::int, ST_Crosses(a.g, b.g)::int, ST_Overlaps(a.g, b.g)::int, ST_DWithin(a.g, b.g, 1)::int), ' ' ORDER BY b.k), sum(ST_Distance(a.g, b.g)) FROM shapes a, shapes b WHERE a.k < 10 AND b.k < 10 GROUP BY 1 ORDER BY 1
SELECT a.k, string_agg(concat((a.g && b.g)::int, (a.g ~ b.g)::int, (a.g @ b.g)::int), ' ' ORDER BY b.k), sum(a.g <-> b.g) FROM shapes a, shapes b WHERE a.k < 8 AND b.k < 8 GROUP BY 1 ORDER BY 1
SELECT ST_Azimuth(ST_Point(0, 0), ST_Point(-1, 1)), ST_Azimuth(ST_Point(1, 1), ST_Point(1, 1)), ST_Azimuth('POINT(10 50)'::geography, 'POINT(9 51)'), ST_AsText(ST_Project('POINT(179.9 50)'::geography, 50000, 1.5), 7)
SELECT ST_DistanceSphere(ST_Point(1, 2), ST_Point(3, 4)), ST_DistanceSpheroid(ST_Point(1, 2), ST_Point(3, 4)), ST_Distance('POINT(0 0)'::geography, 'POINT(180 0)'), ST_Distance('POINT(0 90)'::geography, 'POINT(77 90)'), ST_Distance('POINT(1 2)'::geography, ST_Point(3, 4), use_spheroid => false), ST_Length('LINESTRING(0 0 0,0 0.001 100)'::geography)
SELECT ST_Covers(z, g), ST_CoveredBy(g, z) FROM (VALUES ('POLYGON((179 0,-179 0,-179 2,179 2,179 0))'::geography)) a (z), (VALUES (1, 'POINT(180 1)'::geography), (2, 'POINT(0 1)'), (3, 'POINT(179 0)'), (4, 'LINESTRING(179.5 1,-179.5 1)'), (5, 'LINESTRING(179.5 1,-178 1)')) b (k, g) ORDER BY k

-- Columns
CREATE TABLE sites (k int PRIMARY KEY, at geography(Point, 4326) DEFAULT ST_Point(0, 0), plan geometry(Polygon), high public.geometry(PointZ, 4326), place earth, path public.ltree UNIQUE, CHECK (ST_X(at::geometry) < 100))
CREATE INDEX ON sites USING gist (at)
INSERT INTO sites VALUES (1, 'POINT(13.4 52.5)', ST_MakeEnvelope(0, 0, 1, 1), 'POINT(1 2 3)', ll_to_earth(0, 0), 'plant.hall_1.Pump'), (2, ST_MakePoint(2.35, 48.86), NULL, NULL, NULL, 'plant'), (3, DEFAULT, NULL, NULL, NULL, 'plant2.hall')
UPDATE sites SET at = ST_SetSRID(ST_Point(k, 1), 4326), path = path || 'door' WHERE at = 'POINT(0 0)' RETURNING at, path
ALTER TABLE sites ADD spot geometry(Point), ADD x float8 GENERATED ALWAYS AS (ST_X(at::geometry)) STORED
ALTER TABLE sites ALTER plan TYPE geography(Polygon) USING plan::geography
SELECT * FROM sites ORDER BY at <-> 'POINT(3 48)'
SELECT format_type(atttypid, atttypmod), atttypmod, pg_typeof(ST_Point(1, 2))::text FROM pg_attribute WHERE attrelid = 'sites'::regclass AND attnum IN (2, 3, 4, 6, 7) ORDER BY attnum
SELECT data_type::text, udt_name::text FROM information_schema.columns WHERE table_name = 'sites' AND column_name = 'at'
CREATE VIEW near AS SELECT k, at, at::geometry(Point, 4326) AS flat FROM sites WHERE ST_DWithin(at, 'POINT(13 52)', 100000)
CREATE TABLE copied AS SELECT * FROM near
SELECT *, ST_Distance(at, 'POINT(13 52)') FROM (SELECT * FROM near UNION SELECT * FROM copied) both_of
CREATE TEMPORARY TABLE passing (at geography, flat geometry(Point), path ltree)
INSERT INTO passing VALUES ('POINT(1 2)', 'POINT(1 2)', 'a.b') RETURNING *
CREATE FUNCTION moved(g geography) RETURNS geography LANGUAGE plpgsql AS 'DECLARE p geometry := g::geometry; BEGIN RETURN ST_Point(ST_X(p) + 1, ST_Y(p)); END'
SELECT moved(at), moved(ST_Point(k, k)), at IN ('POINT(3 1)', 'POINT(4 4)'), (ARRAY[at])[1], (SELECT at FROM near), CASE WHEN k = 1 THEN at END FROM sites ORDER BY k
SELECT ST_Point(3, 1) = ANY (array_agg(at)), 'plant' = ANY (array_agg(path)) FROM sites
22023 INSERT INTO sites (k, at) VALUES (4, 'LINESTRING(0 0,1 1)')
22023 UPDATE sites SET high = 'POINT(1 2)'
22023 UPDATE sites SET high = 'SRID=3857;POINT(1 2 3)'
23514 UPDATE sites SET at = 'POINT(120 0)'
0A000 UPDATE sites SET at = 'SRID=3857;POINT(1 2)'
22P02 SELECT 'POINT(1'::geometry
22P02 SELECT '0102000000FFFFFFFF'::geometry
22P02 SELECT ST_GeomFromGeoJSON('{"type": "Point"}')
22023 SELECT 'POLYGON((0 0,1 0,1 1,0 1))'::geometry
22023 SELECT ST_Distance(ST_Point(1, 2), ST_Point(1, 2, 4326))
22023 SELECT ST_X(g) FROM shapes
22023 SELECT ST_PointFromGeoHash('ai')
42883 SELECT ST_Contains(at, at) FROM sites
42846 SELECT at::int FROM sites

-- earthdistance
SELECT earth(), earth_distance(a, b), latitude(a), longitude(b), sec_to_gc(1e6), gc_to_sec(1e9), earth_box(a, 900000) @> b, b <@ earth_box(a, 1000), a <-> b FROM (SELECT ll_to_earth(52.5, 13.4) a, ll_to_earth(48.86::numeric, -2) b) s
SELECT c, cube(c, 7), cube_dim(c), cube_is_point(c), cube_ll_coord(c, 2), cube_ur_coord(c, 2), cube_enlarge(c, -1, 3), cube_enlarge(c, 0.5, 3), c && '(1, 2)' FROM (VALUES ('1, 2'::cube), ('[(3,4),(0,1e-7)]'), (cube(1.5))) v (c)
22P02 SELECT '(1, 2),(3)'::cube
ALTER FUNCTION earth_box SET search_path = public
ALTER EXTENSION earthdistance UPDATE
2BP01 DROP EXTENSION cube
CREATE TABLE stops (lat float8 PRIMARY KEY CHECK (gc_to_sec(lat) < 90), lon float8)
CREATE INDEX ON stops (gc_to_sec(lon))
CREATE OR REPLACE FUNCTION public.gc_to_sec(float8) RETURNS float8 LANGUAGE sql IMMUTABLE AS 'SELECT $1'
INSERT INTO stops VALUES (1, 2) RETURNING gc_to_sec(1e9), latitude(ll_to_earth(lat, lon))
ALTER TABLE stops ALTER lon TYPE numeric(9, 6)
CREATE INDEX ON stops USING brin (lat) WITH (autosummarize = true)

-- ltree
SELECT path, nlevel(path), path <@ 'plant', 'plant2' @> path, path || k::text, ltree_addtext(path, 'x'), subpath(path, -1), subpath(path, 0, -1), subltree(path, 0, 2), index(path, 'hall.door'), ltree2text(path), path < text2ltree('plant.z') FROM sites ORDER BY path
SELECT q, string_agg(k::text, '' ORDER BY k) FILTER (WHERE path ~ lquery(q)) FROM sites, (VALUES ('*'), ('*.hall.*'), ('plant*.*{1,}'), ('*.pump@'), ('*.hall%.*'), ('!plant.*'), ('plant|plant2.*{,1}'), ('!door{1,3}'), ('*{2}.*.door')) v (q) GROUP BY q ORDER BY q
42601 SELECT 'a..b'::ltree
42601 SELECT 'a.*{2,1}'::lquery
22023 SELECT subpath('a.b', 2)

-- Maps
SELECT postgis_lib_version(), postgis_version()
SELECT ST_AsEWKT(ST_Transform(g, 3857), 3), ST_AsEWKT(ST_Transform(ST_Transform(g, 3857), 4326), 7), ST_Transform(g, 4326) = g FROM (VALUES (1, 'SRID=4326;POINT(13.4 52.5 34)'::geometry), (2, 'SRID=4326;LINESTRING(-180 -85,180 85,190 1)'), (3, 'SRID=4326;POLYGON EMPTY')) v (k, g) ORDER BY k
22023 SELECT ST_Transform(ST_Point(1, 2), 3857)
22023 SELECT ST_Transform(ST_Point(13, 95, 4326), 3857)
SELECT k, ST_GeometryType(b), round(ST_Area(b)::numeric, 1), ST_Covers(b, g), round(ST_Area(ST_Buffer(g, -0.2))::numeric, 1) FROM (SELECT k, g, ST_Buffer(g, 0.5) AS b FROM shapes WHERE k < 8) s ORDER BY k
SELECT ST_NPoints(ST_Buffer(ST_Point(1, 2), 10)), ST_Area(ST_Buffer(ST_Point(1, 2), 10)), ST_Area(ST_Buffer(ST_Point(1, 2), 10, 2)), ST_Area(ST_Buffer('LINESTRING(1 1,1 1)'::geometry, 1)), ST_AsEWKT(ST_Buffer(ST_Point(1, 2, 3857), 0))
SELECT round(ST_Area(b) / 1e5)::int, ST_Covers(b, g), ST_SRID(b) FROM (SELECT k, g, ST_Buffer(g, 1000) AS b FROM (VALUES (1, 'POINT(13.4 52.5)'::geography), (2, 'POINT(179.999 -20)'), (3, 'LINESTRING(13.4 52.5,13.5 52.51)')) v (k, g)) s ORDER BY k
SELECT k, ST_AsEWKT(ST_Simplify(g, 0.8)), ST_AsEWKT(ST_Simplify(g, 9)), ST_AsEWKT(ST_Simplify(g, 9, true)) FROM shapes ORDER BY k
SELECT ST_AsText(ST_Simplify(ST_MakeLine(ST_MakePoint(n, round(10 * sin(n / 7.0)), n) ORDER BY n), 1.3)), ST_AsText(ST_Simplify('LINESTRING(0 0,0.1 0.1,0 0)'::geometry, 1)) FROM generate_series(0, 99) n
SELECT k, ST_AsEWKT(ST_ConvexHull(g)) FROM (SELECT k, g FROM shapes UNION ALL VALUES (20, 'LINESTRING(0 0,1 1,2 2)'::geometry), (21, 'LINESTRING(1 1,1 1)'), (22, 'MULTIPOINT(0 0,1 1,2 2,3 3,1 1)')) s ORDER BY k
SELECT ST_Extent(g)::text, ST_XMax(ST_Extent(g)), ST_AsText(ST_Extent(g)), ST_Area(ST_Extent(g)), ST_AsText((ST_Extent(g) FILTER (WHERE k = 1))::geometry), ST_AsGeoJSON(ST_SetSRID(ST_Extent(g), 4326)), (ST_Extent(g) FILTER (WHERE k < 0))::text FROM shapes WHERE k < 10
SELECT ST_AsGeoJSON(s, 'g')::jsonb::text, ST_AsGeoJSON(s, 'g', 1)::jsonb::text FROM (SELECT k, g, 'a "b"' AS note FROM shapes WHERE k IN (2, 11)) s ORDER BY k
22023 SELECT ST_AsGeoJSON(s) FROM (SELECT 1 AS k) s
SELECT string_agg((a && b)::int::text, '' ORDER BY k) FROM (VALUES ('POLYGON((179 0,-179 0,-179 2,179 2,179 0))'::geography)) z (a), (VALUES (1, 'POINT(180 1)'::geography), (2, 'POINT(0 1)'), (3, 'POINT(179.5 3)'), (4, 'LINESTRING(170 1,-170 1)'), (5, 'POINT EMPTY')) v (k, b)
SELECT 'LINESTRING(-60 50,60 50)'::geography && 'POINT(0 66)'::geography, 'LINESTRING(-60 50,60 50)'::geography && 'POINT(0 70)'::geography, 'POLYGON((0 80,120 80,-120 80,0 80))'::geography && 'POINT(0 90)'::geography
SELECT ST_Crosses(p, g), ST_Crosses(g, p), ST_Overlaps(p, g) FROM shapes, (VALUES ('LINESTRING(1 1,1 1)'::geometry)) v (p) WHERE k IN (2, 3) ORDER BY k
CREATE TABLE layers (a geometry, b geometry(MultiPolygonZ, 3857), c geography, d geography(LineString))
SELECT f_table_schema::text, f_geometry_column::text, coord_dimension, srid, type::text FROM geometry_columns WHERE f_table_name = 'layers' ORDER BY 2
SELECT f_geography_column::text, coord_dimension, srid, type::text FROM public.geography_columns WHERE f_table_name = 'layers' ORDER BY 1
SELECT srid, auth_name, auth_srid, split_part(srtext, '"', 2), split_part(proj4text, ' ', 1) FROM spatial_ref_sys WHERE srid IN (3857, 4326) ORDER BY 1
