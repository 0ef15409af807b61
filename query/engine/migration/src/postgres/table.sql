-- The definition of the table $1, in the fields of `Definition` in definitions.rs.
SELECT
  coalesce(obj_description($1, 'pg_class'), '') AS comment,
  ARRAY(
    SELECT to_json(c) FROM (
      SELECT a.attname AS name, a.attnum AS number, a.atttypid::bigint AS type_oid, a.atttypmod AS modifier,
        format_type(a.atttypid, a.atttypmod) AS declared,
        a.attnotnull AND NOT EXISTS (SELECT FROM pg_constraint
          WHERE conrelid = $1 AND contype = 'n' AND NOT convalidated AND a.attnum = ANY (conkey)) AS is_required,
        current_setting('server_version_num')::int >= 180000 AS can_be_sent,
        a.attidentity::text AS identity, a.attgenerated <> '' AS is_generated,
        EXISTS (SELECT FROM pg_depend WHERE refclassid = 'pg_proc'::regclass
          AND (classid, objid, objsubid) IN ((d.tableoid, d.oid, 0), ('pg_class'::regclass, a.attrelid, a.attnum))) AS calls_function,
        pg_get_expr(d.adbin, d.adrelid) AS "default",
        coalesce(col_description(a.attrelid, a.attnum), '') AS comment,
        CASE WHEN e.typnamespace = 'pg_catalog'::regnamespace THEN e.typname ELSE '' END AS element,
        e.oid <> base.oid AS is_array, base.modifier AS base_modifier, format_type(base.oid, base.modifier) AS base,
        CASE WHEN t.typtype = 'e' THEN json_build_object('name', t.typname, 'qualified', format_type(t.oid, NULL),
          'labels', ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder)) END AS enumeration,
        ARRAY(SELECT refobjid::bigint FROM pg_depend
          WHERE classid = 'pg_attrdef'::regclass AND objid = d.oid AND refclassid = 'pg_class'::regclass) AS uses
      FROM pg_attribute a
      LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
      CROSS JOIN LATERAL (
        WITH RECURSIVE domains (oid, modifier, depth) AS (
          SELECT a.atttypid, a.atttypmod, 0
          UNION ALL
          SELECT typbasetype, typtypmod, depth + 1 FROM domains JOIN pg_type USING (oid) WHERE typtype = 'd')
        SELECT * FROM domains ORDER BY depth DESC LIMIT 1) base
      JOIN pg_type t ON t.oid = base.oid
      JOIN pg_type e ON e.oid = coalesce((SELECT oid FROM pg_type WHERE oid = t.typelem AND typarray = t.oid), t.oid)
      WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped
      ORDER BY a.attnum) c) AS columns,
  ARRAY(
    SELECT to_json(c) FROM (
      SELECT conname AS name, contype AS kind, pg_get_constraintdef(oid) AS definition, condeferrable AS is_deferrable,
        confrelid::bigint AS parent,
        ARRAY(SELECT attname FROM unnest(conkey) WITH ORDINALITY k (number, place)
          JOIN pg_attribute ON (attrelid, attnum) = (conrelid, number) ORDER BY place) AS columns
      FROM pg_constraint
      WHERE conrelid = $1 AND contype IN ('p', 'u', 'c', 'f', 'x') AND (contype <> 'f' OR conparentid = 0)
        AND (contype = 'c' OR pg_get_constraintdef(oid) !~ ' WITHOUT OVERLAPS[)]|, PERIOD ')
      ORDER BY conname) c) AS constraints,
  ARRAY(
    SELECT to_json(c) FROM (
      SELECT relname AS name, indisunique AS is_unique, pg_get_indexdef(indexrelid) AS definition,
        pg_get_expr(indpred, indrelid) AS predicate
      FROM pg_index JOIN pg_class ON oid = indexrelid
      WHERE indrelid = $1 AND indisvalid
        AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype IN ('p', 'u', 'x'))
      ORDER BY relname) c) AS indexes,
  ARRAY(
    SELECT format('trigger "%s"', tgname) FROM pg_trigger
    WHERE tgrelid = $1 AND NOT tgisinternal AND tgname NOT IN ('ts_insert_blocker', 'ts_cagg_invalidation_trigger')
    UNION ALL SELECT format('constraint "%s", %s,', conname, pg_get_constraintdef(oid)) FROM pg_constraint
    WHERE conrelid = $1 AND CASE contype WHEN 'n' THEN NOT convalidated WHEN 'c' THEN false
      ELSE pg_get_constraintdef(oid) ~ ' WITHOUT OVERLAPS[)]|, PERIOD ' END
    UNION ALL SELECT format('policy "%s"', polname) FROM pg_policy WHERE polrelid = $1
    UNION ALL SELECT format('rule "%s"', rulename) FROM pg_rewrite WHERE ev_class = $1
    UNION ALL SELECT format('the inheritance from %s', inhparent::regclass) FROM pg_inherits WHERE inhrelid = $1
    UNION ALL SELECT 'the partitioning' FROM pg_partitioned_table WHERE partrelid = $1
    UNION ALL SELECT format('the collation of "%s"', attname) FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
    WHERE attrelid = $1 AND attcollation <> typcollation) AS left_out
