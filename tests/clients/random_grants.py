"""Random grants, revocations, changes of owners and actions are allowed or refused as on PostgreSQL.

random_grants.py CNOSDB_BINARY [SEEDS [FIRST_SEED]]

Each seed has 250 steps. Odd seeds run in a tenant without separate databases.
CNOSDB_JUDGE may name the directory of another PostgreSQL's programs.
"""

import collections
import contextlib
import os
import random
import sys

import node
import psycopg
import servers

STEPS = 250
ROLES = ["ann", "bob", "cy", "dee"]
SCHEMA = """
CREATE SCHEMA s;
CREATE TABLE plain (id serial PRIMARY KEY, v int);
CREATE TABLE s.hyper (id bigint, at timestamptz DEFAULT clock_timestamp(), v int, PRIMARY KEY (id, at));
CREATE TABLE s.series (id bigint, v bigint, time timestamptz DEFAULT clock_timestamp()) USING series;
CREATE TABLE s.parent (id int PRIMARY KEY, v int);
CREATE VIEW shown AS SELECT id, v FROM s.parent;
CREATE VIEW s.upper AS SELECT id, v FROM shown;
CREATE MATERIALIZED VIEW s.kept AS SELECT count(*) AS v FROM plain;
CREATE SEQUENCE s.numbers;
CREATE FUNCTION invoker() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM s.parent); END';
CREATE FUNCTION s.definer() RETURNS text SECURITY DEFINER LANGUAGE plpgsql
    AS 'BEGIN PERFORM count(*) FROM public.plain; RETURN current_user; END';
CREATE FUNCTION noop() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
GRANT USAGE ON SCHEMA s TO PUBLIC
"""
TABLES = ["public.plain", "s.hyper", "s.parent"]
WRITABLE = [*TABLES, "s.series", "public.shown", "s.upper"]
OBJECTS = {
    "TABLE": ([*WRITABLE, "s.kept"], "SELECT SELECT INSERT UPDATE DELETE TRUNCATE REFERENCES TRIGGER"),
    "SEQUENCE": (["s.numbers", "public.plain_id_seq"], "USAGE SELECT UPDATE"),
    "FUNCTION": (["public.invoker()", "s.definer()", "public.noop()"], "EXECUTE"),
    "SCHEMA": (["public", "s"], "USAGE CREATE"),
    "DATABASE": (["trial"], "CREATE TEMPORARY CONNECT"),
}
#: What the catalog says of all objects, in an order that does not depend on OIDs.
LISTS = """
SELECT name, pg_get_userbyid(owner)::text, acl::text[] FROM (
    SELECT relname::text AS name, relowner AS owner,
           coalesce(relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char", relowner)) AS acl
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname IN ('public', 's') AND relkind <> 'i'
    UNION ALL SELECT proname::text, proowner, coalesce(proacl, acldefault('f', proowner))
    FROM pg_proc WHERE proname IN ('invoker', 'definer', 'noop')
    UNION ALL SELECT nspname::text, nspowner, coalesce(nspacl, acldefault('n', nspowner))
    FROM pg_namespace WHERE nspname IN ('public', 's')
    UNION ALL SELECT datname::text, datdba, coalesce(datacl, acldefault('d', datdba))
    FROM pg_database WHERE datname = 'trial') objects
"""


def change(draw):
    """Returns who changes privileges, and how."""
    kind = draw.choice(["TABLE"] * 4 + list(OBJECTS))
    name, known = draw.choice(OBJECTS[kind][0]), OBJECTS[kind][1].split()
    privileges = draw.choice(["ALL", ", ".join(draw.choices(known, k=draw.randint(1, 3)))])
    role, other = draw.sample(ROLES, 2)
    grantee, cascade = draw.choice([role] * 5 + ["PUBLIC"]), draw.choice(["", "CASCADE"])
    group = draw.choice([other] * 6 + ["pg_read_all_data", "pg_write_all_data"])
    by_default = f"ALTER DEFAULT PRIVILEGES FOR ROLE {other} {draw.choice(['', 'IN SCHEMA s'])}"
    by_root = [
        f"GRANT {group} TO {role}",
        f"REVOKE {group} FROM {role}",
        f"{by_default} GRANT SELECT, DELETE ON TABLES TO {grantee}",
        f"{by_default} REVOKE DELETE ON TABLES FROM {grantee}",
        f"REASSIGN OWNED BY {role} TO {other}",
    ]
    by_anyone = [
        *[f"GRANT {privileges} ON {kind} {name} TO {grantee}"] * 3,
        *[f"GRANT {privileges} ON {kind} {name} TO {role} WITH GRANT OPTION"] * 3,
        *[f"REVOKE {privileges} ON {kind} {name} FROM {grantee} {cascade}"] * 2,
        f"REVOKE GRANT OPTION FOR {privileges} ON {kind} {name} FROM {role} {cascade}",
        f"ALTER {kind} {name} OWNER TO {role}",
        f"GRANT {draw.choice(['INSERT', 'UPDATE', 'DELETE'])} ON ALL TABLES IN SCHEMA s TO {role}",
    ]
    if draw.random() < 0.15:
        return "root", draw.choice(by_root)
    return draw.choice(["root"] * 3 + ROLES), draw.choice(by_anyone)


def action(draw, step):
    """Returns who acts, and how."""
    table, target, schema = draw.choice(TABLES), draw.choice(WRITABLE), draw.choice(["public", "s"])
    kind = draw.choice(list(OBJECTS))
    asked = draw.choice(OBJECTS[kind][1].split()) + draw.choice(["", " WITH GRANT OPTION"])
    if draw.random() < 0.1:
        name = draw.choice(OBJECTS[kind][0])
        return "root", f"SELECT has_{kind}_privilege('{draw.choice(ROLES)}', '{name}', '{asked}')"
    lasting = [
        f"SELECT count(*), sum(v)::bigint FROM {target}",
        f"SELECT count(*) FROM (SELECT id FROM {table} FOR UPDATE) locked",
        "SELECT v FROM s.kept",
        "REFRESH MATERIALIZED VIEW s.kept",
        f"INSERT INTO {target} (id, v) VALUES (-{step}, 1)",
        f"INSERT INTO {target} (id, v) VALUES (-{step}, 1) RETURNING v",
        f"INSERT INTO {table} (id, v) VALUES (-{step}, 1) ON CONFLICT DO NOTHING",
        "INSERT INTO s.parent VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET v = 2",
        "INSERT INTO public.plain (v) VALUES (1)",
        f"UPDATE {target} SET v = {step}",
        f"UPDATE {target} SET v = v + 1",
        f"UPDATE {target} SET v = (SELECT count(*) FROM {table})",
        f"DELETE FROM {target}",
        f"DELETE FROM {target} WHERE v = 1",
        f"MERGE INTO {table} t USING (SELECT 1 AS v) n ON t.v = n.v WHEN MATCHED THEN DELETE",
        f"TRUNCATE {table}",
        "SELECT nextval('s.numbers') > 0",
        "SELECT setval('s.numbers', 5)",
        "SELECT last_value > 0 FROM s.numbers",
        "SELECT public.invoker()",
        "SELECT s.definer()",
        f"CREATE TABLE {schema}.new_{step} (id serial)",
        f"COMMENT ON TABLE {table} IS 'seen'",
    ]
    undone = [
        f"ALTER TABLE {table} ADD COLUMN more int",
        f"CREATE INDEX ON {table} (v)",
        "CREATE TABLE s.child (id int REFERENCES s.parent)",
        f"CREATE TRIGGER watch BEFORE INSERT ON {table} FOR EACH ROW EXECUTE FUNCTION public.noop()",
        f"CREATE FUNCTION {schema}.one() RETURNS int LANGUAGE sql AS 'SELECT 1'",
        f"CREATE TYPE {schema}.mood AS ENUM ('calm')",
        "CREATE TEMP TABLE scratch (v int)",
        "CREATE SCHEMA more",
        "DROP TABLE s.hyper",
        "DROP VIEW s.upper",
        "DROP FUNCTION s.definer()",
        f"LOCK {table} IN SHARE UPDATE EXCLUSIVE MODE",
        f"SET LOCAL ROLE {draw.choice(ROLES)}; SELECT count(*) FROM {target}",
    ]
    return draw.choice(ROLES), draw.choice(lasting + [f"BEGIN; {one}; ROLLBACK" for one in undone])


def outcome(db, statement):
    try:
        cursor = db.execute(statement)
    except psycopg.Error as error:
        db.rollback()
        return error.sqlstate, str(error)
    return cursor.fetchall() if cursor.description else cursor.rowcount, ""


def lists(db):
    return {(name, owner, frozenset(acl)) for name, owner, acl in db.execute(LISTS)}


@contextlib.contextmanager
def sessions(url, schema, is_tenant=False):
    """Yields a session of each role in a new database or tenant."""
    kind, first = ("TENANT", "cnosdb") if is_tenant else ("DATABASE", "postgres")
    with contextlib.ExitStack() as stack:
        admin = stack.enter_context(psycopg.connect(url, dbname=first, autocommit=True))
        for role in ROLES:
            stack.callback(admin.execute, f"DROP ROLE {role}")
        admin.execute(f"CREATE {kind} trial")
        stack.callback(admin.execute, f"DROP {kind} trial")
        with psycopg.connect(url, dbname="trial", autocommit=True) as root:
            for role in ROLES:
                root.execute(f"CREATE USER {role} {'NOINHERIT' if role == 'dee' else 'CREATEDB'}")
        # PostgreSQL does not check the schemas of a prepared statement again.
        options = {"dbname": "trial", "autocommit": True, "prepare_threshold": None}
        own = {role: stack.enter_context(psycopg.connect(url, user=role, **options)) for role in ["root", *ROLES]}
        own["root"].execute(schema)
        yield own


def play(seed, own_url, judge_url, counts):
    """Returns the first difference of a seed, after the changes that led to it."""
    draw, changes = random.Random(seed), []
    with sessions(own_url, SCHEMA, seed % 2 == 1) as own, sessions(judge_url, SCHEMA.replace(" USING series", "")) as judge:
        own["root"].execute("SELECT create_hypertable('s.hyper', 'at', create_default_indexes => false)")
        for step in range(1, STEPS + 1):
            is_change = step < 20 or draw.random() < 0.35
            role, statement = change(draw) if is_change else action(draw, step)
            judge[role].execute("DISCARD PLANS")
            found, wanted = outcome(own[role], statement), outcome(judge[role], statement)
            counts["refused" if wanted[1] else "allowed"] += 1
            if found[0] != wanted[0]:
                return [*changes, f"seed {seed}, {role}: {statement} gives {found}, not {wanted}"]
            if is_change and not wanted[1]:
                changes.append(f"{role}: {statement}")
            if step % 50 == 0 and (found := lists(own["root"])) != (wanted := lists(judge["root"])):
                return [*changes, f"seed {seed}: the catalog has {found - wanted}, not {wanted - found}"]
    return []


def main(binary, seeds="2", first="1"):
    counts = collections.Counter()
    with node.started(binary) as own, servers.postgres(binaries=os.environ.get("CNOSDB_JUDGE")) as judge:
        lines = [line for seed in range(int(seeds)) for line in play(int(first) + seed, own.url, judge, counts)]
    if lines:
        sys.exit("\n".join(lines))
    assert min(counts["allowed"], counts["refused"]) > counts.total() / 10, counts
    print(dict(counts), "ok", sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
