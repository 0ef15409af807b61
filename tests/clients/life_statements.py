"""The events of the life of data, by the statements of the manual. A new statement fails the model until it is listed here."""

import pathlib
import re

#: The statements that move or remove data, each with its events and their weights.
EVENTS = {
    "INSERT": {"write": 8},
    "UPDATE": {"update": 3, "move": 1},
    "DELETE": {"delete": 3, "delete_range": 2},
    "MERGE": {"merge": 1},
    "Changes within WITH": {"delete_within": 1},
    "TRUNCATE": {"migrated.reload": 1},
    "SELECT": {"drop_chunks": 3, "policy": 1, "migrated.expire": 2, "migrated.expire_view": 1, "copied.expire": 2},
    "CREATE TABLE of ordinary tables": {"migrated.create_table": 1},
    "ALTER TABLE": {"add_column": 1, "rewrite": 1, "retype": 1, "migrated.toggle_column": 1},
    "ALTER TABLE of ordinary tables": {"widen": 2},
    "RENAME TO": {"migrated.migrate": 2},
    "ALTER DATABASE": {"undone_ttl": 1, "ttl": 1, "downsample": 5},
    "COMPACT": {"cool": 1},
    "COPY": {"copied.dump": 1},
    "COPY INTO": {"check": 2},
    "CREATE ALERT": {"alert": 1},
    "RESTORE": {"restore_table": 1, "trial_restore": 1},
    "DROP": {"copied.restore": 1},
    "ALTER SYSTEM": {"switch": 1},
}
FAULTS = {"outage": 2, "kill": 2}
#: Those that set up the places of each seed.
AT_THE_START = "CREATE DATABASE, CREATE TABLE, CREATE MATERIALIZED VIEW, CREATE SUBSCRIPTION, CREATE PUBLICATION, BACKUP"
#: Those that move or remove data, and have no event.
WITHOUT_EVENT = """SET SCHEMA, RECOVER, TRUNCATE SHARDS, CREATE RULE, CREATE SOURCE, ALTER SOURCE, ALTER SUBSCRIPTION, APPLY REJECTS,
    ALTER PUBLICATION, DROP BACKUP, ALTER NODE, REMOVE NODE, MOVE VNODE, COPY VNODE, DROP VNODE, REPLICA, ALTER PLACEMENT POLICY"""
#: Those that neither move nor remove stored rows.
HARMLESS = re.compile(
    r"(CREATE|ALTER|DROP) (INDEX|SEQUENCE|TYPE|FUNCTION|TRIGGER|EXTENSION|USER|TOKEN|ROLE|TENANT|VIEW|(TEMP|EXTERNAL) TABLE)"
    r"|DROP (RULE|SCHEDULE|ALERT|SOURCE|SUBSCRIPTION|PUBLICATION)|(CREATE|DROP) PLACEMENT POLICY|SHOW.*|KILL.*|REINDEX|DO|COMMENT ON"
    r"|EXPLAIN|PREPARE|EXECUTE|DEALLOCATE|DECLARE|FETCH|MOVE|CLOSE|BEGIN|COMMIT|ROLLBACK|SAVEPOINT|SET|RESET|USE|DISCARD|LOCK.*"
    r"|LISTEN|NOTIFY|UNLISTEN|DESCRIBE|GRANT|REVOKE|VACUUM|ANALYZE|VERIFY BACKUP|CHECKSUM GROUP"
)


def weights():
    """Returns the weight of each event."""
    manual = (pathlib.Path(__file__).parents[2] / "docs/sql/statements.md").read_text()
    statements = {name for heading in re.findall(r"(?m)^## (.*)", manual) for name in heading.split(", ")}
    listed = {*EVENTS, *re.split(r",\s+", f"{AT_THE_START}, {WITHOUT_EVENT}")}
    differing = {name for name in statements if not HARMLESS.fullmatch(name)} ^ listed
    assert not differing, f"the manual and life_statements.py differ in {differing}: give each statement that moves data an event"
    return {event: weight for events in (*EVENTS.values(), FAULTS) for event, weight in events.items()}
