#!/usr/bin/env bash
# Writes query/types/values/src/postgres15.zst: what PostgreSQL 15 says of its own types, functions, operators
# and system tables. Run it against a fresh server of PostgreSQL 15 that holds nothing of yours:
#   scripts/export-pg-catalog.sh -h 127.0.0.1 -U postgres
# The file is text: a line "@table", then its rows as COPY writes them, all columns in order.
set -euo pipefail
cd "$(dirname "$0")/.."
out=query/types/values/src/postgres15.zst
run=(psql -X -q -At -v ON_ERROR_STOP=1 "$@")

# Names of the server that made the export, and what changes from one run to the next, stay out.
system="(SELECT oid FROM pg_class WHERE oid < 16384 AND relnamespace <> 99 AND relkind IN ('r', 'v', 'i'))"

# rows TABLE CONDITION COLUMN=VALUE…: writes a table, with other values in some columns.
rows() {
  local table=$1 condition=$2 columns
  shift 2
  # Functions are told by their OIDs, as the table holds them.
  columns=$("${run[@]}" -c "SELECT string_agg(attname || CASE atttypid WHEN 'regproc'::regtype THEN '::oid' ELSE '' END,
      ' ' ORDER BY attnum) FROM pg_attribute WHERE attrelid = 'pg_catalog.$table'::regclass AND attnum > 0")
  local list='' column value pair
  for column in $columns; do
    value="t.$column"
    for pair in "$@"; do [ "${pair%%=*}" = "$column" ] && value="${pair#*=}"; done
    list="$list, $value"
  done
  echo "@$table"
  "${run[@]}" -c "COPY (SELECT ${list#, } FROM pg_catalog.$table t WHERE $condition ORDER BY 1, 2) TO STDOUT"
}

{
  # The two that describe all tables come first.
  rows pg_class "oid IN $system" relowner=10 relfilenode=0 relpages=0 reltuples=-1 relallvisible=0 reltoastrelid=0 \
    relfrozenxid=0 relminmxid=0 relacl=NULL
  rows pg_attribute "attrelid IN $system" attacl=NULL
  rows pg_aggregate true
  rows pg_am true
  rows pg_amop true
  rows pg_amproc true
  rows pg_cast "oid < 16384"
  rows pg_collation "collname IN ('default', 'C', 'POSIX', 'ucs_basic')" collowner=10
  rows pg_constraint "oid < 16384" conbin=NULL
  rows pg_conversion true conowner=10
  rows pg_depend "deptype = 'e' AND objid < 16384"
  rows pg_description "objoid < 16384"
  rows pg_index "indexrelid IN $system"
  rows pg_language true lanowner=10 lanacl=NULL
  rows pg_opclass true opcowner=10
  rows pg_extension true extowner=10 extnamespace=11
  rows pg_namespace "oid < 16384 AND nspname <> 'public'" nspowner=10 nspacl=NULL
  rows pg_operator "oid < 16384" oprowner=10
  rows pg_opfamily true opfowner=10
  rows pg_proc "oid < 16384" proowner=10 proacl=NULL prosqlbody=NULL \
    "proargdefaults=pg_get_expr(proargdefaults, 0)"
  rows pg_range "rngtypid < 16384"
  rows pg_settings "name !~ '\.'" setting=boot_val source="'default'" sourcefile=NULL sourceline=NULL \
    reset_val=boot_val pending_restart=false
  rows pg_tablespace true spcowner=10 spcacl=NULL
  rows pg_timezone_abbrevs true "utc_offset=extract(epoch FROM utc_offset)::int || ' seconds'"
  rows pg_ts_config true cfgowner=10
  rows pg_ts_config_map true
  rows pg_ts_dict true dictowner=10
  rows pg_ts_parser true
  rows pg_ts_template true
  rows pg_type "oid < 16384 AND (typrelid = 0 OR typrelid IN $system) AND typname !~ '^_?pg_toast'" typowner=10 typacl=NULL
  rows pg_views "schemaname IN ('pg_catalog', 'information_schema')" viewowner="'root'"
  echo "@pg_get_keywords"
  "${run[@]}" -c "COPY (SELECT * FROM pg_get_keywords() ORDER BY 1) TO STDOUT"
} | zstd -19 -q -f -o "$out"
ls -l "$out"
