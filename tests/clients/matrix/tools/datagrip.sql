-- Introspection. Aliases are capitals, and each query asks what changed since a transaction.
select current_database() as a, current_schemas(false) as b;
-- varies
select round(extract(epoch from pg_postmaster_start_time() at time zone 'UTC')) as started;
select L.transactionid::varchar::bigint as id from pg_catalog.pg_locks L
where L.transactionid is not null and L.pid = pg_backend_pid() order by pg_catalog.age(L.transactionid) desc limit 1;
-- varies
select case when pg_catalog.pg_is_in_recovery() then null else (pg_catalog.txid_current() % 4294967296)::varchar::bigint end as now;
select usesuper from pg_user where usename = current_user;
select * from (select name, is_dst from pg_timezone_names union distinct select abbrev as name, is_dst from pg_timezone_abbrevs) Z
where name in ('Asia/Tokyo', 'CEST') order by 1;
-- varies
select S.oid::bigint as id, S.xmin as state, nspname, pg_get_userbyid(S.nspowner) as "owner" from pg_catalog.pg_namespace S
order by case when nspname = pg_catalog.current_schema() then -1::bigint else S.oid::bigint end;
select rolname, rolsuper is_super, rolvaliduntil valid_until, rolconfig config from pg_roles R where rolname = 'root';
select member id, roleid from pg_auth_members where member = 10 order by id, roleid::text;
select extname, array(select unnest from unnest(versions) where unnest > extversion) as newer from pg_extension E
left join (select name, array_agg(version) as versions from pg_available_extension_versions() group by name) V on E.extname = V.name;
select R.relkind, R.relname, R.reloptions, R.relpersistence, R.relam method,
  (select pg_catalog.array_agg(inhparent::bigint order by inhseqno)::varchar from pg_inherits where R.oid = inhrelid) as parents
from pg_catalog.pg_class R where relnamespace = :schema::oid and relkind in ('r'::"char", 'v')
  and pg_catalog.age(r.xmin) <= coalesce(nullif(greatest(pg_catalog.age('3'::varchar::xid), -1), -1), 2147483647) order by 1, 2;
with R as (select oid, relkind from pg_class where relnamespace in (:schema) and relkind <> 'i')
select pg_catalog.translate(relkind, 'rv', 'tw') as kind, attnum as position, attname, format_type(atttypid, atttypmod), not attislocal as inherited
from R join pg_attribute A on R.oid = A.attrelid where attnum > 0 order by 1, 2;
with F as (select prorettype, proargtypes from pg_proc where proname = 'repeat' and age(xmin) >= 0),
  U as (select prorettype as id from F union select distinct unnest(proargtypes) as id from F)
select id, format_type(id, null) from U where id <> 0 order by 1;
with L as (select oid as language, lanname from pg_language),
  F as (select prolang as language, proname, proallargtypes::int[] as types, prorows as rows from pg_proc where proname = 'repeat')
select * from F natural join L;
select oprcode::oid as id, oprcode::varchar as name, oprcom::regoper::varchar as turned from pg_operator where oid = 96;
select indisprimary, opcmethod from pg_index X left join pg_catalog.pg_opclass on pg_opclass.oid = ANY(indclass) where indrelid = :table::oid;
select k, k <= indnkeyatts in_key, X.indkey[k-1] place, X.indcollation[k-1] as collation, opcname, pg_get_indexdef(X.indexrelid, k::int, true), ordered
from pg_index X join pg_class I on I.oid = X.indexrelid cross join unnest(X.indkey) with ordinality u(u, k)
cross join pg_catalog.pg_indexam_has_property(I.relam, 'can_order') ordered
left join pg_catalog.pg_opclass on pg_opclass.oid = X.indclass[k-1] where I.relnamespace = :schema::oid order by k;
select conname, conkey, K.xmin::varchar::bigint > 0 as known, conexclop::int[] operators,
  array(select unnest::regoper::varchar from unnest(conexclop)) names from pg_constraint K where conrelid = :table::oid;
select relname as name, relacl as acl from pg_class where relnamespace = :schema::oid
union all select proname, proacl from pg_proc where pronamespace = :schema::oid order by name;
