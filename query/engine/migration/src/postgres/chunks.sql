-- The chunks of the hypertables $1, in the fields of `Chunk` in chunks.rs. It takes no lock on them.
SELECT inhparent::bigint AS hypertable, c.oid::bigint, c.relfilenode::bigint AS file,
  coalesce(range_start_integer, least(greatest(extract(epoch FROM range_start) * 1000000, -9e18), 9e18)::bigint) AS start,
  coalesce(range_end_integer, least(greatest(extract(epoch FROM range_end) * 1000000, -9e18), 9e18)::bigint) AS "end",
  batches.relfilenode::bigint AS compressed_file,
  coalesce(pg_stat_get_tuples_inserted(batches.oid) + pg_stat_get_tuples_deleted(batches.oid), 0) AS batch_changes_count,
  own.status & 8 > 0 AS is_partial
FROM timescaledb_information.chunks
JOIN _timescaledb_catalog.chunk own ON (own.schema_name, own.table_name) = (chunk_schema, chunk_name)
JOIN pg_namespace n ON n.nspname = chunk_schema
JOIN pg_class c ON (c.relnamespace, c.relname) = (n.oid, chunk_name)
JOIN pg_inherits ON inhrelid = c.oid
LEFT JOIN _timescaledb_catalog.chunk compressed ON compressed.id = own.compressed_chunk_id
LEFT JOIN pg_namespace internal ON internal.nspname = compressed.schema_name
LEFT JOIN pg_class batches ON (batches.relnamespace, batches.relname) = (internal.oid, compressed.table_name)
WHERE inhparent = ANY ($1)
ORDER BY c.oid
