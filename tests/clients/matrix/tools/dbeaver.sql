-- Connecting, the navigator, the tabs of a table, the data editor.
SELECT current_schema(), session_user;
SHOW search_path;
-- varies
SELECT d.oid, d.* FROM pg_catalog.pg_database d WHERE datallowconn AND NOT datistemplate OR d.datname = 'cnosdb' ORDER BY d.datname;
-- varies
SELECT * FROM pg_catalog.pg_settings WHERE name = 'standard_conforming_strings';
SELECT length(string_agg(word, ',')) FROM pg_catalog.pg_get_keywords() WHERE word <> ALL ('{a,abs,select}'::text[]);
-- varies
SELECT s.oid, s.*, note.description FROM pg_catalog.pg_namespace s LEFT OUTER JOIN pg_catalog.pg_description note
  ON note.objoid = s.oid AND note.objsubid = 0 AND note.classoid = 'pg_namespace'::regclass ORDER BY nspname;
-- varies
SELECT y.oid, y.*, r.relkind, format_type(nullif(y.typbasetype, 0), y.typtypmod) AS base FROM pg_catalog.pg_type y
LEFT JOIN pg_catalog.pg_type item ON item.oid = y.typelem LEFT JOIN pg_class r ON r.oid = y.typrelid
WHERE (r.relkind IS NULL OR r.relkind = 'c') AND (item.typcategory IS NULL OR item.typcategory <> 'C');
-- varies
SELECT r.oid, r.*, pg_catalog.pg_get_expr(r.relpartbound, r.oid) AS bound, pg_catalog.pg_get_partkeydef(r.oid) AS parted
FROM pg_catalog.pg_class r WHERE r.relnamespace = :schema AND r.relkind NOT IN ('i', 'I', 'c') ORDER BY oid;
SELECT r.relname, a.attname, a.atttypid, a.attnotnull, pg_get_expr(f.adbin, f.adrelid, true) AS given, p.objid
FROM pg_attribute a JOIN pg_class r ON a.attrelid = r.oid LEFT JOIN pg_attrdef f ON a.attrelid = f.adrelid AND a.attnum = f.adnum
LEFT JOIN pg_depend p ON p.refobjid = a.attrelid AND p.deptype = 'i' AND p.refobjsubid = a.attnum AND p.classid = p.refclassid
WHERE NOT a.attisdropped AND a.attnum > 0 AND r.oid = :table ORDER BY a.attnum;
-- varies
SELECT k.oid, k.*, r.relname, CASE WHEN k.contype = 'c' THEN "substring"(pg_get_constraintdef(k.oid), 7) ELSE null END AS source
FROM pg_constraint k JOIN pg_class r ON r.oid = k.conrelid WHERE r.oid = :table ORDER BY k.oid;
-- varies
SELECT x.*, x.indkey AS keys, r.relname, pg_get_expr(x.indpred, x.indrelid) AS partial, pg_relation_size(x.indexrelid) AS bytes,
  pg_stat_get_numscans(x.indexrelid) AS scans FROM pg_index x JOIN pg_class r ON r.oid = x.indexrelid WHERE x.indrelid = :table;
-- varies
SELECT r.oid, pg_total_relation_size(r.oid), pg_relation_size(r.oid) FROM pg_class r WHERE r.relnamespace = :schema;
-- varies
SELECT o.oid, o.*, note.description FROM pg_roles o LEFT JOIN pg_shdescription note ON o.oid = note.objoid ORDER BY o.rolname;
-- varies
SELECT s.* FROM pg_catalog.pg_stat_activity s;
SELECT name, installed_version FROM pg_available_extensions WHERE name = 'plpgsql';
SELECT DISTINCT p.deptype, v.relname FROM pg_depend p JOIN pg_rewrite w ON w.oid = p.objid JOIN pg_class v ON v.oid = w.ev_class
WHERE p.refobjid = :table;
UPDATE dbeaver.air SET v = 3.0 WHERE "time" = '2026-01-01 00:00:00.000 +0000' AND host = 'a';
SELECT x.* FROM dbeaver.air AS x ORDER BY x."time";
