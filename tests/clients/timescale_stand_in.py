"""Tables and views in plain PostgreSQL that stand in for those of TimescaleDB, and a hypertable `air` in them."""

CATALOG = """CREATE SCHEMA timescaledb_information; CREATE SCHEMA _timescaledb_internal; CREATE SCHEMA _timescaledb_catalog;
    CREATE TABLE _timescaledb_catalog.hypertable (id serial PRIMARY KEY, schema_name name, table_name name, column_name name,
        time_interval interval, integer_interval bigint, integer_now_func name, segment name,
        associated_schema_name name DEFAULT '_timescaledb_internal', associated_table_prefix name);
    CREATE TABLE _timescaledb_catalog.chunk (id serial PRIMARY KEY, schema_name name, table_name name, compressed_chunk_id int, status int DEFAULT 0,
        day timestamptz);
    CREATE TABLE _timescaledb_catalog.continuous_agg (mat_hypertable_id int PRIMARY KEY, raw_hypertable_id int, user_view_name name, direct_view_name name,
        user_view_schema name DEFAULT 'public', direct_view_schema name DEFAULT '_timescaledb_internal');
    CREATE TABLE timescaledb_information.jobs (job_id serial PRIMARY KEY, hypertable_name name, config jsonb, scheduled boolean DEFAULT true,
        proc_schema name DEFAULT '_timescaledb_functions', proc_name name DEFAULT 'policy_retention', hypertable_schema name DEFAULT 'public',
        application_name name DEFAULT 'a job', schedule_interval interval DEFAULT '1 day', next_start timestamptz, owner name DEFAULT 'root',
        max_runtime interval DEFAULT '0', max_retries int DEFAULT -1, retry_period interval DEFAULT '5 min', check_name name, timezone text);
    CREATE VIEW _timescaledb_catalog.bgw_job AS SELECT job_id AS id, timezone FROM timescaledb_information.jobs;
    CREATE VIEW timescaledb_information.dimensions AS SELECT schema_name AS hypertable_schema, table_name AS hypertable_name, 1 AS dimension_number,
        column_name, time_interval, integer_interval, integer_now_func FROM _timescaledb_catalog.hypertable;
    CREATE VIEW timescaledb_information.compression_settings AS SELECT schema_name AS hypertable_schema, table_name AS hypertable_name,
        segment AS attname, 1 AS segmentby_column_index FROM _timescaledb_catalog.hypertable WHERE segment IS NOT NULL;
    CREATE VIEW timescaledb_information.chunks AS SELECT schema_name AS chunk_schema, table_name AS chunk_name,
        day AS range_start, day + '24 h' AS range_end, NULL::bigint AS range_start_integer, NULL::bigint AS range_end_integer FROM _timescaledb_catalog.chunk"""


def midnight(day):
    return f"'2024-01-{day:02} 00:00Z'::timestamptz"


def empty_chunk(name, day, schema="_timescaledb_internal"):
    """Returns the statements that give `air` a chunk for a day of January 2024."""
    return f"""CREATE TABLE {schema}.{name} (PRIMARY KEY ("At", "Site")) INHERITS (air);
        INSERT INTO _timescaledb_catalog.chunk (schema_name, table_name, day) VALUES ('{schema}', '{name}', {midnight(day)})"""


def chunk(name, day, schema="_timescaledb_internal"):
    """Returns those of such a chunk with 72 rows."""
    return f"""{empty_chunk(name, day, schema)};
        INSERT INTO {schema}.{name} SELECT {midnight(day)} + i / 3 * interval '1 h', 's' || i % 3, i FROM generate_series(0, 71) i"""


AIR = f"""{CATALOG}; CREATE TABLE air ("At" timestamptz NOT NULL, "Site" text NOT NULL, v real, PRIMARY KEY ("At", "Site"));
    INSERT INTO _timescaledb_catalog.hypertable (schema_name, table_name, column_name, time_interval, segment, associated_table_prefix)
        VALUES ('public', 'air', 'At', '1 day', 'Site', '_hyper_1');
    {chunk("c1", 1)}"""
