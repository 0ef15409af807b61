//! `\h`: statements and how they are written.

/// Statements by their first words, sorted, and their syntax.
pub(crate) const STATEMENTS: [(&str, &str); 66] = [
    (
        "ALTER DATABASE",
        "ALTER DATABASE name SET TTL | SHARD | VNODE_DURATION | REPLICA | STRICT_WRITE | MAX_MEMCACHE_SIZE | WAL_MAX_FILE_SIZE | COLD_AFTER | COLD_STORE | PLACEMENT_POLICY value",
    ),
    ("ALTER NODE", "ALTER NODE id CORDON | UNCORDON | DRAIN | RETIRE | ADDRESS 'host:port'"),
    (
        "ALTER PLACEMENT POLICY",
        "ALTER PLACEMENT POLICY [IF EXISTS] name WITH rule simple | rack_aware | dc_aware [dc 'name,…'] [rack 'name,…'] [leader 'name']",
    ),
    (
        "ALTER SOURCE",
        "ALTER SOURCE name ENABLE | DISABLE | SET (option = 'v', …) | RESET (option, …)",
    ),
    ("ALTER SYSTEM", "ALTER SYSTEM CONFIRM CLOCK | DEMOTE | PROMOTE [FORCE] | RESUME"),
    (
        "ALTER TABLE",
        "ALTER TABLE t ADD [TAG | FIELD] c type [CODEC(x)] | DROP c | RENAME COLUMN a TO b | RENAME TO u | ALTER c SET CODEC(x)",
    ),
    (
        "ALTER TENANT",
        "ALTER TENANT t SET option = value, … | UNSET option | ADD USER u AS role | REMOVE USER u",
    ),
    ("ALTER USER", "ALTER USER u SET option = value | RENAME TO v | PASSWORD '…'"),
    ("APPLY REJECTS", "APPLY REJECTS ON d [TABLE t] [FORCE]"),
    (
        "BACKUP",
        "BACKUP ALL | DATABASE d TO 'store' [CONNECTION = (…)] [EVERY '1d' [KEEP '30d'] [LOG '10s']]",
    ),
    ("BEGIN", "BEGIN; …; COMMIT | ROLLBACK [TO SAVEPOINT s]"),
    ("CHECKSUM GROUP", "CHECKSUM GROUP replica_set"),
    ("CLOSE", "CLOSE cursor | ALL"),
    ("COMPACT", "COMPACT DATABASE name | VNODE id, …"),
    (
        "COPY",
        "COPY t [(c, …)] FROM STDIN | COPY t | (query) TO STDOUT [WITH (FORMAT text | csv | binary, HEADER, DELIMITER, NULL, QUOTE, ESCAPE)]",
    ),
    (
        "COPY INTO",
        "COPY INTO t FROM 'location' | COPY INTO 'location' FROM t | (query) [CONNECTION = (…)] [FILE_FORMAT = (TYPE = 'PARQUET' | 'CSV' | 'JSON' | 'ICEBERG' | 'LINE_PROTOCOL' …)]",
    ),
    (
        "COPY INTO DATABASE",
        "COPY INTO DATABASE name FROM 'location' [FILE_FORMAT = (TYPE = 'INFLUXDB', DATABASE = 'name')]",
    ),
    ("COPY VNODE", "COPY VNODE v TO NODE n"),
    (
        "CREATE ALERT",
        "CREATE [OR REPLACE] ALERT name EVERY '1m' [DELAY '15s'] [FOR '5m'] [KEEP FIRING FOR '5m'] [LIMIT n] [NAMED 'alertname'] [LABELS (k = 'v', …)] [ANNOTATIONS (k = 'v', …)] [NOTIFY receiver, …] AS query | PROMQL 'expression'",
    ),
    (
        "CREATE DATABASE",
        "CREATE DATABASE [IF NOT EXISTS] name [WITH TTL '30d' SHARD 4 VNODE_DURATION '1d' REPLICA 3 PRECISION 'ns']",
    ),
    (
        "CREATE EXTERNAL TABLE",
        "CREATE EXTERNAL TABLE [IF NOT EXISTS] t [(c type, …)] STORED AS PARQUET | CSV | NDJSON | AVRO LOCATION 'path' [PARTITIONED BY (c, …)]",
    ),
    ("CREATE INDEX", "CREATE [UNIQUE] INDEX [name] ON t (c | (expression), …) [WHERE condition]"),
    (
        "CREATE PLACEMENT POLICY",
        "CREATE PLACEMENT POLICY [IF NOT EXISTS] name WITH rule simple | rack_aware | dc_aware [dc 'name,…'] [rack 'name,…'] [leader 'name']",
    ),
    (
        "CREATE PUBLICATION",
        "CREATE PUBLICATION name FOR ALL TABLES | FOR TABLE t, … | FOR TABLES IN SCHEMA d [WITH (publish = 'insert, …')]",
    ),
    ("CREATE ROLE", "CREATE ROLE [IF NOT EXISTS] r [INHERIT owner | member]"),
    (
        "CREATE RULE",
        "CREATE [OR REPLACE] RULE name EVERY '1m' [DELAY '15s'] [NAMED 'metric'] [LABELS (k = 'v', …)] [LIMIT n] AS PROMQL 'expression'",
    ),
    ("CREATE SEQUENCE", "CREATE SEQUENCE [IF NOT EXISTS] s [START n] [INCREMENT n] [OWNED BY t.c]"),
    (
        "CREATE SOURCE",
        "CREATE SOURCE [IF NOT EXISTS] name FROM 'connection' INTO table | DATABASE name WITH (topic = 't', format = 'json', …)",
    ),
    (
        "CREATE SUBSCRIPTION",
        "CREATE SUBSCRIPTION [IF NOT EXISTS] name ON database DESTINATIONS ALL | ANY 'connection', … [ON t [(c, …)] [FILTER_BY condition]] [WITH (tags = 'site=a', …)]",
    ),
    (
        "CREATE TABLE",
        "CREATE TABLE [IF NOT EXISTS] t (c type [CODEC(x)], …, TAGS(tag, …)) | CREATE TABLE t (c type [PRIMARY KEY], …) [USING heap] | CREATE TABLE t [TAGS (c, …)] AS query",
    ),
    ("CREATE TEMP TABLE", "CREATE TEMP TABLE t (c type [NOT NULL] [PRIMARY KEY], …) | AS query"),
    (
        "CREATE TENANT",
        "CREATE TENANT [IF NOT EXISTS] t [WITH comment = '…', drop_after = '7d', object_config …, coord_queries …]",
    ),
    ("CREATE TOKEN", "CREATE TOKEN [IF NOT EXISTS] name [FOR u] [VALID UNTIL '2030-01-31']"),
    (
        "CREATE USER",
        "CREATE USER [IF NOT EXISTS] u [WITH password = '…', granted_admin = false, must_change_password = false, comment = '…']",
    ),
    ("CREATE VIEW", "CREATE [OR REPLACE] VIEW v [(c, …)] AS query"),
    ("DECLARE", "DECLARE name CURSOR [WITH HOLD] FOR query"),
    ("DELETE", "DELETE FROM t [WHERE condition]"),
    ("DESCRIBE", "DESCRIBE TABLE t | DATABASE d"),
    ("DISCARD", "DISCARD ALL | PLANS | SEQUENCES | TEMP"),
    ("DO", "DO $$ [DECLARE name type; …] BEGIN statement; … END $$"),
    (
        "DROP",
        "DROP TABLE | VIEW | INDEX | SEQUENCE | DATABASE | TENANT | USER | TOKEN | ROLE | RULE | ALERT | SOURCE | SCHEDULE [IF EXISTS] name [AFTER '7d']",
    ),
    ("DROP BACKUP", "DROP BACKUP [IF EXISTS] 'name' FROM 'store'"),
    ("DROP PLACEMENT POLICY", "DROP PLACEMENT POLICY [IF EXISTS] name"),
    ("DROP VNODE", "DROP VNODE v"),
    ("EXPLAIN", "EXPLAIN [ANALYZE] [VERBOSE] query | EXPLAIN (FORMAT JSON) query"),
    ("FETCH", "FETCH [n | ALL] FROM cursor"),
    ("GRANT", "GRANT READ | WRITE | ALL ON DATABASE d | TABLE d.t TO role"),
    ("INSERT", "INSERT INTO t [(c, …)] VALUES (…), … | query"),
    ("KILL", "KILL [QUERY] id | JOB 'name'"),
    (
        "MERGE",
        "MERGE INTO t USING source ON condition WHEN MATCHED [AND …] THEN UPDATE SET … | DELETE WHEN NOT MATCHED THEN INSERT VALUES (…)",
    ),
    ("MOVE VNODE", "MOVE VNODE v TO NODE n"),
    (
        "PREPARE",
        "PREPARE name [(type, …)] AS statement; EXECUTE name (value, …); DEALLOCATE name | ALL",
    ),
    ("RECOVER", "RECOVER DATABASE | TENANT name"),
    ("REMOVE NODE", "REMOVE NODE id"),
    (
        "REPLICA",
        "REPLICA ADD | REMOVE | PROMOTE REPLICA_ID r NODE_ID n | REPAIR | DESTROY REPLICA_ID r",
    ),
    (
        "RESTORE",
        "RESTORE ALL | DATABASE d [AS e] | TABLE t [AS u] FROM 'store' [BACKUP 'name'] [TO TIME '…' | TO CUT n | TO LATEST | FOLLOW] [PAUSED]",
    ),
    ("REVOKE", "REVOKE READ | WRITE | ALL ON DATABASE d | TABLE d.t FROM role"),
    ("SAVEPOINT", "SAVEPOINT s; RELEASE SAVEPOINT s; ROLLBACK TO SAVEPOINT s"),
    (
        "SELECT",
        "[WITH …] SELECT … FROM t [JOIN | ASOF JOIN …] [WHERE …] [GROUP BY …] [HAVING …] [ORDER BY …] [LIMIT n] [LATEST ON time PARTITION BY tag]",
    ),
    ("SET", "SET name = value; SHOW name; RESET name; SET ROLE name"),
    (
        "SHOW",
        "SHOW DATABASES | TABLES | TENANTS | USERS | QUERIES | NODES | REPLICAS | VNODES | COMPACTIONS | COLD STORAGE | JOBS | SCHEDULES | ALERTS | SOURCES | READERS | BACKUPS FROM 'store' | RESTORE POINTS FROM 'store' | PLACEMENT POLICIES | SERIES … | TAG VALUES … | TAG KEYS | FIELD KEYS | DDL | name",
    ),
    ("TRUNCATE", "TRUNCATE t"),
    ("TRUNCATE SHARDS", "TRUNCATE SHARDS [OF DATABASE name]"),
    ("UPDATE", "UPDATE t SET c = value, … [WHERE condition]"),
    ("USE", "USE database"),
    ("VERIFY BACKUP", "VERIFY BACKUP ['name'] FROM 'store'"),
];

/// Returns what `\h` prints: all statements there are, or how some are written.
pub(crate) fn of(wanted: &str) -> String {
    let wanted = wanted.trim().to_uppercase();
    if wanted.is_empty() {
        let names: Vec<&str> = STATEMENTS.iter().map(|(name, _)| *name).collect();
        return format!("\\h STATEMENT tells how it is written:\n{}", names.join(", "));
    }
    let found: Vec<&str> = STATEMENTS
        .iter()
        .filter(|(name, _)| name.starts_with(&wanted) || wanted.starts_with(&format!("{name} ")))
        .map(|(_, syntax)| *syntax)
        .collect();
    if found.is_empty() {
        return format!("no statement begins with {wanted}; \\h lists them");
    }
    found.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_is_found_by_first_words() {
        assert!(STATEMENTS.is_sorted_by_key(|(name, _)| *name));
        assert!(of("create tab").starts_with("CREATE TABLE"));
        assert_eq!(of("copy").lines().count(), 4);
        assert!(of("delete from x").starts_with("DELETE"));
        assert!(of("").contains("TRUNCATE"));
        assert!(of("nothing").starts_with("no statement"));
    }
}
