-- Synchronizing a database, then questions.
SET SESSION TIMEZONE TO 'UTC';
show timezone;
SELECT typname FROM pg_type y WHERE y.oid IN (SELECT DISTINCT enumtypid FROM pg_enum);
SELECT "r"."relname" AS "name", CASE "r"."relkind" WHEN 'r' THEN 'TABLE' WHEN 'v' THEN 'VIEW' ELSE NULL END AS "type", "u"."relname" AS "counted"
FROM "pg_catalog"."pg_class" AS "r" JOIN "pg_catalog"."pg_namespace" AS "s" ON "r"."relnamespace" = "s"."oid"
LEFT JOIN "pg_stat_user_tables" AS "u" ON ("s"."nspname" = "u"."schemaname") AND ("r"."relname" = "u"."relname")
WHERE ("s"."nspname" !~ '^pg_') AND r.relkind IN ('r', 'v') AND "s"."nspname" IN ('metabase') ORDER BY "type" ASC, "name" ASC;
WITH allowed AS (SELECT NULL as role, o.name as table,
    has_any_column_privilege(current_user, '"' || o.schemaname || '"."' || o.name || '"', 'SELECT') as select,
    has_table_privilege(current_user, '"' || o.schemaname || '"."' || o.name || '"', 'DELETE') as delete
  FROM (SELECT schemaname, tablename AS name FROM pg_tables UNION SELECT schemaname, viewname FROM pg_views
    UNION SELECT schemaname, matviewname FROM pg_matviews) o
  WHERE o.schemaname = 'metabase' AND has_schema_privilege(current_user, o.schemaname, 'USAGE')) SELECT a.* FROM allowed a ORDER BY 2;
SELECT f.table_name, f.ordinal_position - 1 AS place, FORMAT('%s.%s', f.udt_schema, f.udt_name), k.column_name IS NOT NULL AS "pk?",
  COL_DESCRIPTION(CAST(CAST(FORMAT('%I.%I', CAST(f.table_schema AS TEXT), f.table_name) AS REGCLASS) AS OID), f.ordinal_position) AS note,
  column_default IS NULL AND is_nullable = 'NO' AND is_identity = 'NO' AS required, numeric_precision_radix
FROM information_schema.columns f LEFT JOIN (SELECT t.table_schema, t.table_name, u.column_name FROM information_schema.table_constraints t
  JOIN information_schema.key_column_usage u ON t.constraint_name = u.constraint_name AND t.table_schema = u.table_schema
  WHERE t.constraint_type = 'PRIMARY KEY') k ON f.table_schema = k.table_schema AND f.table_name = k.table_name AND f.column_name = k.column_name
WHERE f.table_schema = 'metabase'
UNION ALL SELECT relname, attnum - 1, attname, FALSE, NULL, FALSE, NULL FROM pg_class r JOIN pg_attribute ON attrelid = r.oid WHERE relkind = 'm'
ORDER BY table_name, place;
SELECT a.attname FROM pg_constraint k JOIN pg_attribute a ON k.conrelid = a.attrelid
WHERE k.contype = 'p'::char AND a.attnum = ANY(k.conkey) AND k.conrelid = :table ORDER BY 1;
SELECT count(*) FROM information_schema.referential_constraints;
SELECT pg_get_indexdef(i.indexrelid, i.place, false) FROM (SELECT indexrelid, (information_schema._pg_expandarray(indkey)).n AS place
  FROM pg_index WHERE indrelid = :table) i WHERE i.place = 1;
SELECT TRUE AS "_" FROM "metabase"."air" WHERE 1 <> 1 LIMIT 0;
SELECT SUBSTRING("metabase"."air"."host", 1, 1234) AS "sample" FROM "metabase"."air" ORDER BY 1 LIMIT 10000;
SELECT CAST(DATE_TRUNC('week', ("metabase"."air"."time" + INTERVAL '1 day')) AS date) + INTERVAL '-1 day' AS "time", COUNT(*) AS "count"
FROM "metabase"."air" WHERE "metabase"."air"."time" >= timestamp with time zone '2026-01-01 00:00:00.000Z'
GROUP BY CAST(DATE_TRUNC('week', ("metabase"."air"."time" + INTERVAL '1 day')) AS date) + INTERVAL '-1 day'
ORDER BY CAST(DATE_TRUNC('week', ("metabase"."air"."time" + INTERVAL '1 day')) AS date) + INTERVAL '-1 day' ASC;
SELECT FLOOR(v / 2.0) * 2.0 AS "v", PERCENTILE_CONT(0.5) WITHIN GROUP (ORDER BY v) AS "median" FROM air GROUP BY FLOOR(v / 2.0) * 2.0 ORDER BY 1;
