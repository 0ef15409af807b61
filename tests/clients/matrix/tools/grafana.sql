-- The query builder, then what the macros of panels expand to.
SELECT current_setting('server_version_num')::int / 100 AS release;
SELECT e.extversion FROM pg_extension e WHERE e.extname = 'timescaledb';
SELECT CASE WHEN quote_ident(table_schema) IN (
    SELECT CASE WHEN trim(path[k]) = '"$user"' THEN user ELSE trim(path[k]) END
    FROM generate_series(array_lower(string_to_array(current_setting('search_path'), ','), 1),
        array_upper(string_to_array(current_setting('search_path'), ','), 1)) AS k,
      string_to_array(current_setting('search_path'), ',') path)
  THEN quote_ident(table_name) ELSE table_schema || '.' || table_name END AS "table"
FROM information_schema.tables WHERE table_schema = 'grafana' OR table_name = 'pg_am'
ORDER BY CASE WHEN table_schema IN (SELECT trim(p[1]) FROM string_to_array(current_setting('search_path'), ',') p) THEN 0 ELSE 1 END, 1;
SELECT quote_ident(column_name) AS "column", data_type FROM information_schema.columns
WHERE CASE WHEN array_length(parse_ident('grafana.air'), 1) = 2
  THEN table_schema = (parse_ident('grafana.air'))[1] AND table_name = (parse_ident('grafana.air'))[2]
  ELSE table_schema IN (SELECT p[k] FROM generate_series(1, 2) k, string_to_array(current_setting('search_path'), ',') p) END
ORDER BY ordinal_position;
SELECT floor(extract(epoch from "time") / 300) * 300 AS "time", host AS metric, avg(v) FROM air
WHERE "time" BETWEEN '2026-01-01T00:00:00Z' AND '2026-01-02T00:00:00.123Z' AND host IN ('a', 'b') GROUP BY 1, 2 ORDER BY 1, 2;
SELECT DISTINCT host AS __text, host AS __value FROM air ORDER BY 1;
SELECT time, v - lag(v) OVER (PARTITION BY host ORDER BY time) AS increase FROM air ORDER BY 1 LIMIT 50;
