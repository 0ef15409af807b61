-- The types that a connection loads, GetSchema, and the reset of a pooled connection.
SELECT s.nspname, y.oid, y.typname, y.typtype, y.typnotnull, y.inner_oid FROM (
  SELECT y.oid, y.typnamespace, y.typname, y.typtype, y.typnotnull, y.relkind, e.oid AS inner_oid,
    CASE WHEN reader.proname = 'array_recv' THEN 'a' ELSE e.typtype END AS inner_kind
  FROM (SELECT y.oid, typnamespace, typname, typnotnull, relkind, CASE WHEN f.proname = 'array_recv' THEN 'a' ELSE y.typtype END AS typtype,
      CASE WHEN f.proname = 'array_recv' THEN y.typelem WHEN y.typtype = 'r' THEN rngsubtype
        WHEN y.typtype = 'm' THEN (SELECT rngtypid FROM pg_range WHERE rngmultitypid = y.oid) WHEN y.typtype = 'd' THEN y.typbasetype END AS inner_oid
    FROM pg_type y LEFT JOIN pg_class r ON r.oid = y.typrelid LEFT JOIN pg_proc f ON f.oid = y.typreceive
    LEFT JOIN pg_range ON pg_range.rngtypid = y.oid) y
  LEFT JOIN pg_type e ON e.oid = inner_oid LEFT JOIN pg_proc reader ON reader.oid = e.typreceive) y
JOIN pg_namespace s ON s.oid = typnamespace
WHERE y.oid < 10000 AND (typtype IN ('b', 'r', 'm') OR relkind = 'c' OR typname IN ('record', 'void') OR (typtype = 'a' AND inner_kind IN ('b', 'r', 'm')))
ORDER BY CASE WHEN typtype IN ('b', 'p') THEN 0 WHEN inner_kind <> 'a' THEN 1 END, 2;
SELECT y.oid, a.attname FROM pg_type y JOIN pg_class r ON r.oid = y.typrelid JOIN pg_attribute a ON a.attrelid = y.typrelid
WHERE r.relkind = 'c' AND attnum > 0 AND NOT attisdropped ORDER BY y.oid, a.attnum;
SELECT pg_type.oid, enumlabel FROM pg_type JOIN pg_enum ON enumtypid = pg_type.oid ORDER BY oid, enumsortorder;
SELECT table_catalog, column_name, udt_name::regtype::text AS data_type, character_octet_length FROM information_schema.columns
WHERE table_schema = 'npgsql' AND table_name = 'air' ORDER BY ordinal_position;
SELECT attname, EXISTS (SELECT * FROM pg_index WHERE pg_index.indrelid = a.attrelid AND pg_index.indisprimary AND attnum = ANY (indkey)) AS in_key,
  EXISTS (SELECT * FROM pg_index WHERE pg_index.indrelid = a.attrelid AND attnum = pg_index.indkey[0]) AS leads
FROM pg_attribute a WHERE attrelid = :table AND attnum > 0 ORDER BY attnum;
SET SESSION AUTHORIZATION DEFAULT;
RESET ALL;
CLOSE ALL;
UNLISTEN *;
DISCARD SEQUENCES;
DISCARD TEMP;
DISCARD ALL;
