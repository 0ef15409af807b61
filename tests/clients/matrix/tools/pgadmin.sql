-- Connecting, the browser, the dashboard, the properties of a table.
SET DateStyle=ISO;
SET client_encoding='UNICODE';
SELECT set_config('bytea_output', 'hex', false) FROM pg_show_all_settings() WHERE name = 'bytea_output';
SELECT d.datname, pg_encoding_to_char(d.encoding) AS encoding, has_database_privilege(d.oid, 'CREATE') AS creates, t.spcname
FROM pg_catalog.pg_database d LEFT JOIN pg_tablespace t ON d.dattablespace = t.oid WHERE d.datname = current_database();
SELECT encrypted FROM pg_catalog.pg_stat_gssapi WHERE pid = pg_backend_pid() AND gss_authenticated;
SELECT me.rolsuper, CASE WHEN 'root' = ANY (ARRAY(WITH RECURSIVE held AS (
    SELECT pg_roles.oid, pg_roles.rolname FROM pg_roles WHERE pg_roles.oid = me.oid
    UNION ALL SELECT a.roleid, o.rolname FROM held h JOIN pg_auth_members a ON a.member = h.oid JOIN pg_roles o ON o.oid = a.roleid)
  SELECT rolname FROM held)) THEN True ELSE False END AS holds FROM pg_catalog.pg_roles AS me WHERE rolname = current_user;
SELECT CASE WHEN usesuper AND pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE FALSE END AS paused FROM pg_user WHERE usename = current_user;
SELECT CASE WHEN (SELECT count(extname) FROM pg_extension WHERE extname = 'bdr') > 0 THEN 'pgd'
  WHEN (SELECT COUNT(*) FROM pg_replication_slots) > 0 THEN 'log' ELSE NULL END AS type;
SELECT s.nspname, has_schema_privilege(s.oid, 'USAGE') FROM pg_namespace s WHERE nspname NOT LIKE E'pg\\_%' AND s.oid = :schema::oid
  AND NOT (s.nspname = 'pgagent' AND EXISTS (SELECT 1 FROM pg_class WHERE relname = 'pga_job' AND relnamespace = s.oid LIMIT 1));
SELECT r.relname, (SELECT count(*) FROM pg_trigger WHERE tgrelid = r.oid AND tgisinternal = FALSE) AS triggers,
  (SELECT count(1) FROM pg_inherits WHERE inhrelid = r.oid LIMIT 1) AS parents,
  substring(array_to_string(r.reloptions, ',') FROM 'fillfactor=([0-9]*)') AS fill,
  (SELECT array_agg(provider || '=' || label) FROM pg_seclabels l WHERE l.objoid = r.oid) AS labels
FROM pg_class r WHERE r.relkind IN ('r', 'p') AND r.relnamespace = :schema::oid AND NOT r.relispartition;
SELECT o.rolname, array_agg(privilege_type ORDER BY privilege_type) AS privileges
FROM (SELECT (e).grantee AS grantee, (e).privilege_type AS privilege_type
  FROM (SELECT pg_catalog.aclexplode(coalesce(relacl, acldefault('r', relowner))) AS e FROM pg_class WHERE oid = :table::oid) a) b
LEFT JOIN pg_roles o ON o.oid = b.grantee GROUP BY 1;
SELECT e.* FROM pg_namespace s, aclexplode(acldefault('n', s.nspowner)) e WHERE s.oid = :schema::oid ORDER BY 3;
SELECT * FROM pg_options_to_table(ARRAY['a=1', 'b=x=y', 'c']);
SELECT attname, attnum FROM pg_attribute WHERE attrelid = :table::oid AND attnum = ANY (
  (SELECT k.conkey FROM pg_constraint k WHERE k.contype = 'p' AND k.conrelid = :table::oid)::oid[]) ORDER BY 2;
-- varies
SELECT 'sessions' AS chart, pg_catalog.row_to_json(t)::json AS data FROM (SELECT (SELECT count(*) FROM pg_stat_activity) AS "Total",
  (SELECT count(*) FROM pg_stat_activity WHERE state = 'idle') AS "Idle") t
UNION ALL SELECT 'commits', pg_catalog.row_to_json(t)::json FROM (SELECT (SELECT sum(xact_commit) FROM pg_stat_database) AS "Commits") t;
SELECT * FROM pgadmin.air ORDER BY "time" ASC, host ASC LIMIT 100;
