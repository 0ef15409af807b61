-- `prisma db pull`, then the statements of a generated client.
-- varies
SELECT EXISTS(SELECT 1 FROM pg_namespace WHERE nspname = 'prisma'), version(), current_setting('server_version_num')::integer AS number;
SELECT pg_try_advisory_lock(7);
SELECT r.relname, (r.relhassubclass AND r.relkind = 'p') AS parted, r.relrowsecurity, reloptions, obj_description(r.oid, 'pg_class')
FROM pg_class r JOIN pg_namespace AS namespace ON namespace.oid = r.relnamespace
WHERE r.relkind = 'r' AND r.relispartition = 'f' AND namespace.nspname = ANY ( :schemas ) ORDER BY 1;
SELECT oid.namespace, f.table_name, f.column_name, format_type(a.atttypid, a.atttypmod), f.numeric_precision, f.numeric_scale, f.datetime_precision,
  f.udt_name, pg_get_expr(d.adbin, d.adrelid) AS column_default, f.is_nullable, col_description(a.attrelid, ordinal_position)
FROM information_schema.columns f JOIN pg_attribute a ON a.attname = f.column_name
JOIN (SELECT pg_class.oid, relname, pg_namespace.nspname AS namespace FROM pg_class JOIN pg_namespace ON pg_namespace.oid = pg_class.relnamespace
  AND pg_namespace.nspname = ANY ( :schemas ) WHERE reltype > 0) AS oid ON oid.oid = a.attrelid AND relname = f.table_name AND namespace = f.table_schema
LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum ORDER BY namespace, table_name, ordinal_position;
SELECT k.conname, a.attname, k.place FROM (SELECT conname, conrelid, unnest(conkey) AS own, unnest(confkey) AS other,
  generate_subscripts(conkey, 1) AS place FROM pg_constraint WHERE conrelid = :table ORDER BY place) k
JOIN pg_attribute a ON a.attrelid = k.conrelid AND a.attnum = k.own ORDER BY k.place;
WITH part AS (SELECT indrelid, unnest(indkey) AS number, generate_subscripts(indkey, 1) AS place, unnest(indclass) AS indclass,
    unnest(indoption) AS indoption FROM pg_index WHERE indpred IS NULL AND array_position(indkey::int2[], 0::int2) IS NULL)
SELECT a.attname, part.place, o.opcname, o.opcdefault, CASE part.indoption & 1 WHEN 1 THEN 'DESC' ELSE 'ASC' END AS direction
FROM part JOIN pg_attribute a ON a.attrelid = part.indrelid AND a.attnum = part.number LEFT JOIN pg_opclass o ON o.oid = part.indclass
WHERE part.indrelid = :table ORDER BY place;
SELECT viewname, definition IS NOT NULL AS defined FROM pg_catalog.pg_views WHERE schemaname = ANY ( :schemas );
SELECT sequence_name, start_value::INT8 FROM information_schema.sequences WHERE sequence_schema = ANY ( :schemas );
SELECT f.proname, CASE WHEN l.lanname = 'internal' THEN f.prosrc ELSE pg_get_functiondef(f.oid) END AS source
FROM pg_proc f LEFT JOIN pg_namespace s ON f.pronamespace = s.oid LEFT JOIN pg_language l ON f.prolang = l.oid WHERE s.nspname = ANY ( :schemas );
CREATE TABLE "Reading" ("time" TIMESTAMPTZ(6) NOT NULL DEFAULT CURRENT_TIMESTAMP, "host" TEXT NOT NULL, "v" DOUBLE PRECISION,
  CONSTRAINT "Reading_pkey" PRIMARY KEY ("time","host"));
INSERT INTO "prisma"."air" ("time","host","v") VALUES ('2026-02-01 00:00:00','c',1) RETURNING "prisma"."air"."time", "prisma"."air"."n";
INSERT INTO "prisma"."air" ("time","host","v") VALUES ('2026-02-01 00:00:00','c',1) ON CONFLICT ("time","host")
DO UPDATE SET "v" = ("prisma"."air"."v" + 1) WHERE ("prisma"."air"."host" = 'c' AND 1=1) RETURNING "prisma"."air"."v";
UPDATE "prisma"."air" SET "v" = ("prisma"."air"."v" * 2) WHERE ("prisma"."air"."host" = 'c' AND 1=1) RETURNING "prisma"."air"."v";
DELETE FROM "prisma"."air" WHERE ("prisma"."air"."host" = 'b' AND 1=1) RETURNING "prisma"."air"."host";
SELECT COUNT(*) AS "_count$_all" FROM (SELECT "prisma"."air"."time" FROM "prisma"."air" WHERE 1=1 OFFSET 0) AS "sub";
