-- The revisions of the tables $1 in the publications $2, in the fields of `Revision` in revision.rs. It takes no lock.
SELECT c.oid::bigint, json_build_object(
  'last_number', c.relnatts,
  'columns', (
    SELECT coalesce(json_object_agg(attname, json_build_object('number', attnum, 'changed_by', xmin::text::bigint,
      'older_rows', missing -> attname::text)), '{}')
    FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''),
  'generated', ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> '' ORDER BY 1),
  'files', files,
  'partitions', partitions,
  'labels', (
    SELECT coalesce(json_object_agg(e.oid, enumlabel), '{}')
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid JOIN pg_enum e ON enumtypid IN (t.oid, t.typelem, t.typbasetype)
    WHERE attrelid = c.oid),
  'listings', coalesce(listings, '{}')) AS revision
FROM pg_class c
CROSS JOIN LATERAL (
  WITH RECURSIVE parts (oid, file) AS (
    SELECT c.oid, c.relfilenode
    UNION ALL
    SELECT part.oid, part.relfilenode
    FROM parts JOIN pg_inherits ON inhparent = parts.oid JOIN pg_class part ON part.oid = inhrelid WHERE file = 0)
  SELECT ARRAY(SELECT file::bigint FROM parts WHERE file <> 0) AS files,
    -- The row type of a table is as old as the table.
    (SELECT coalesce(json_object_agg(parts.oid, NOT link.xmin = row_type.xmin), '{}')
      FROM parts JOIN pg_class part USING (oid) JOIN pg_inherits link ON inhrelid = parts.oid
      JOIN pg_type row_type ON row_type.oid = part.reltype WHERE parts.oid <> c.oid) AS partitions,
    (SELECT jsonb_object_agg(attname, (attmissingval::text::text[])[1]) FROM pg_attribute
      WHERE attrelid = ANY (ARRAY(SELECT oid FROM parts)) AND atthasmissing) AS missing) stored
LEFT JOIN (
  SELECT listed.oid, array_agg(DISTINCT objid::bigint) AS listings
  FROM pg_class listed, unnest(ARRAY[listed.oid, relnamespace, pg_partition_root(listed.oid)::oid]) subject,
    pg_depend of_subject JOIN pg_depend of_publication USING (classid, objid)
    JOIN pg_publication p ON (of_publication.refclassid, of_publication.refobjid) = (p.tableoid, p.oid)
  WHERE listed.oid = ANY ($1) AND of_subject.refobjid = subject AND pubname = ANY ($2)
  GROUP BY 1) listed USING (oid)
WHERE c.oid = ANY ($1)
