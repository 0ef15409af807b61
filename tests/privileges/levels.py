"""READ, WRITE and ALL are shorthand within PostgreSQL's privileges: levels.py CNOSDB_BINARY [CLASS…]

`Upgrade` needs 0.5.0 as CNOSDB_LAST_BINARY.
"""

import contextlib
import random
import shutil
import signal
import subprocess
import sys
import unittest

import clusters
import node
import psycopg
from guard_kit import outcome
from node import refusal
from pods import main

SCHEMA = """
CREATE DATABASE hr; CREATE DATABASE plant;
CREATE TABLE hr.pay (id serial PRIMARY KEY, amount int); INSERT INTO hr.pay (amount) VALUES (7);
CREATE TABLE plant.air (v DOUBLE, TAGS(k)); INSERT INTO plant.air (time, k, v) VALUES (1, 'a', 1);
CREATE TABLE plant.site (id serial PRIMARY KEY, name text);
CREATE VIEW plant.wages AS SELECT id, amount FROM hr.pay;
CREATE VIEW plant.latest AS SELECT max(v) AS v FROM plant.air;
CREATE USER ann; CREATE USER bob
"""


def definitions(root):
    """Leaves out the positions of sequences, since a restored one skips some numbers."""
    return [line for (line,) in root.execute("SHOW DDL") if "setval" not in line]


class Server(unittest.TestCase):
    def setUp(self):
        self.server = self.enterContext(node.started(sys.argv[1]))
        self.root = self.session("root")
        self.root.execute(SCHEMA)

    def session(self, user, dbname="cnosdb", server=None):
        return self.enterContext(psycopg.connect((server or self.server).url, user=user, dbname=dbname, autocommit=True))

    def refuses(self, db, *statements, sqlstate="42501"):
        self.assertEqual({statement: refusal(db, statement) for statement in statements}, dict.fromkeys(statements, sqlstate))

    def write(self, status, user, line):
        self.server.post(status, "/write?db=plant", line, auth=(user, ""))

    @contextlib.contextmanager
    def restored_dump(self):
        """Yields root's session on a new server, which has restored the output of `dump-ddl`."""
        dump = subprocess.run([self.server.cli, "-p", str(self.server.port), "dump-ddl"], check=True, capture_output=True).stdout
        with node.started(sys.argv[1]) as other:
            (other.folder / "dump.sql").write_bytes(dump)
            subprocess.run([other.cli, "-p", str(other.port), "restore-dump-ddl", other.folder / "dump.sql"], check=True, capture_output=True)
            yield self.session("root", server=other)

    def owner(self, relation):
        return self.root.execute("SELECT relowner::regrole::text FROM pg_class WHERE oid = %s::regclass", [relation]).fetchone()[0]


class Grants(Server):
    def test_a_privilege_of_postgresql_gives_only_itself(self):
        self.root.execute("GRANT USAGE ON SCHEMA hr, plant TO ann; GRANT INSERT ON plant.air TO ann")
        ann = self.session("ann")
        ann.execute("INSERT INTO plant.air (time, k, v) VALUES (2, 'a', 2)")
        self.refuses(ann, "SELECT * FROM plant.air", "TRUNCATE plant.air", "DELETE FROM plant.air", "SELECT * FROM hr.pay")
        self.write(204, "ann", "air,k=a v=3")
        self.write(403, "ann", "air,k=a w=3")
        self.root.execute("GRANT ALL ON plant.air TO ann")
        self.refuses(ann, "DROP TABLE plant.air", "ALTER TABLE plant.air ADD FIELD w DOUBLE")

    def test_levels_on_a_database_reach_later_tables(self):
        self.root.execute("GRANT READ ON DATABASE plant TO ann; GRANT WRITE ON DATABASE plant TO bob")
        ann, bob = self.session("ann"), self.session("bob")
        self.write(204, "bob", "water,k=a v=1")
        self.write(204, "bob", "water,k=a w=1")
        self.write(403, "ann", "soil v=1")
        self.assertEqual(self.owner("plant.water"), "root")
        self.assertEqual(ann.execute("SELECT count(*) FROM plant.water").fetchone(), (2,))
        bob.execute("INSERT INTO plant.site (name) VALUES ('north'); TRUNCATE plant.water")
        self.refuses(ann, "DELETE FROM plant.site", "SELECT * FROM hr.pay")
        self.refuses(bob, "CREATE TABLE plant.t (a int)", "DROP TABLE plant.water")
        self.root.execute("REVOKE WRITE ON DATABASE plant FROM bob; REVOKE SELECT ON ALL TABLES IN SCHEMA plant FROM ann")
        bob.execute("SELECT * FROM plant.site")
        self.refuses(bob, "DELETE FROM plant.site")
        self.refuses(ann, "SELECT * FROM plant.site")

    def test_levels_on_a_table_reach_its_schema_and_its_sequence(self):
        self.root.execute("GRANT WRITE ON hr.pay, READ ON plant.air TO ann")
        ann = self.session("ann")
        ann.execute("INSERT INTO hr.pay (amount) VALUES (8); SELECT * FROM plant.air")
        self.refuses(ann, "SELECT * FROM plant.site", "DELETE FROM plant.air")
        listed = "SELECT table_name, privilege_type FROM information_schema.database_privileges ORDER BY 1"
        self.assertEqual(self.root.execute(listed).fetchall(), [("air", "READ"), ("pay", "WRITE")])

    def test_a_level_on_a_database_does_not_lend_the_rights_of_a_views_owner(self):
        self.root.execute("GRANT ALL ON DATABASE plant TO ann; GRANT READ ON plant.wages TO bob")
        ann = self.session("ann")
        self.assertEqual(self.session("bob").execute("SELECT amount FROM plant.wages").fetchall(), [(7,)])
        self.assertEqual(ann.execute("SELECT v FROM plant.latest").fetchall(), [(1,)])
        self.refuses(ann, "SELECT * FROM plant.wages", "UPDATE plant.wages SET amount = 0", "DELETE FROM plant.wages")
        self.refuses(ann, "ALTER VIEW plant.wages SET (security_invoker = false)", "ALTER VIEW plant.wages OWNER TO ann")
        ann.execute("GRANT SELECT ON plant.wages TO ann")
        self.refuses(ann, "SELECT * FROM plant.wages")

    def test_what_all_replaces_no_longer_runs_as_its_former_owner(self):
        self.root.execute("""GRANT ALL ON DATABASE plant TO ann; GRANT SELECT ON plant.latest TO ann;
            CREATE FUNCTION plant.who() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user::text';
            CREATE TABLE plant.part (site int REFERENCES plant.site ON DELETE CASCADE);
            INSERT INTO plant.site (name) VALUES ('north'); INSERT INTO plant.part VALUES (1)""")
        ann = self.session("ann")
        ann.execute("CREATE OR REPLACE VIEW plant.latest AS SELECT 1::float8 AS v")
        self.assertEqual(self.owner("plant.latest"), "ann")
        ann.execute("CREATE OR REPLACE FUNCTION plant.who() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user::text'")
        self.assertEqual(ann.execute("SELECT plant.who()").fetchone(), ("ann",))
        ann.execute("""CREATE FUNCTION plant.peek() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM * FROM hr.pay; RETURN OLD; END';
            CREATE TRIGGER peek BEFORE DELETE ON plant.part FOR EACH ROW EXECUTE FUNCTION plant.peek()""")
        self.refuses(ann, "DELETE FROM plant.site")
        ann.execute("ALTER TABLE plant.air ADD FIELD w DOUBLE; DROP TABLE plant.part")

    def test_a_member_cannot_claim_to_restore_a_dump_to_read_a_view_as_another_role(self):
        self.root.execute("GRANT ALL ON SCHEMA plant TO ann; GRANT READ ON hr.pay TO ann")
        ann = self.session("ann")
        ann.execute("CREATE VIEW plant.copied AS SELECT amount FROM hr.pay")
        self.root.execute("""CREATE FUNCTION plant.total() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS 'SELECT sum(amount) FROM plant.copied';
            REVOKE SELECT ON hr.pay FROM ann""")
        ann.execute("SET check_function_bodies = off; SET cnosdb.old_dump = always")
        self.refuses(ann, "SELECT plant.total()")

    def test_the_owner_of_a_schema_cannot_open_the_tables_of_others(self):
        self.root.execute("ALTER SCHEMA hr OWNER TO ann")
        self.refuses(self.session("ann"), "GRANT READ ON DATABASE hr TO ann", "GRANT SELECT ON ALL RELATIONS IN SCHEMA hr TO ann", "SELECT * FROM hr.pay")
        self.refuses(self.root, "GRANT SELECT ON SCHEMA hr TO ann", sqlstate="0LP01")

    def test_all_on_a_database_neither_passes_nor_changes_policies(self):
        self.root.execute("""GRANT ALL ON DATABASE hr TO ann; ALTER TABLE hr.pay ADD note text; ALTER TABLE hr.pay ENABLE ROW LEVEL SECURITY;
            CREATE POLICY open ON hr.pay USING (true); CREATE POLICY small ON hr.pay AS RESTRICTIVE USING (amount < 5)""")
        ann = self.session("ann")
        for security in "NO FORCE", "FORCE":
            self.root.execute(f"ALTER TABLE hr.pay {security} ROW LEVEL SECURITY")
            self.assertEqual(ann.execute("SELECT * FROM hr.pay").fetchall(), [])
            changes = ["ADD CHECK (amount < 0)", "ALTER note TYPE int USING note::int", "DROP COLUMN amount CASCADE"]
            self.refuses(ann, *[f"ALTER TABLE hr.pay {change}" for change in changes])
        ann.execute("INSERT INTO hr.pay (amount) VALUES (1)")

    def test_cascade_drops_no_policy_of_another_roles_table(self):
        self.root.execute("GRANT ALL ON SCHEMA hr TO ann; GRANT SELECT ON hr.pay TO ann")
        ann = self.session("ann")
        ann.execute("CREATE TABLE hr.allowed (id int)")
        self.root.execute("""ALTER TABLE hr.pay ENABLE ROW LEVEL SECURITY; CREATE POLICY open ON hr.pay USING (true);
            CREATE POLICY listed ON hr.pay AS RESTRICTIVE USING (amount < 5 AND EXISTS (SELECT FROM hr.allowed))""")
        self.refuses(ann, "DROP TABLE hr.allowed CASCADE", "DROP OWNED BY ann CASCADE")
        self.assertEqual(ann.execute("SELECT * FROM hr.pay").fetchall(), [])
        self.root.execute("DROP TABLE hr.allowed CASCADE")

    def test_revoke_all_takes_what_write_gave_on_a_sequence(self):
        self.root.execute("GRANT WRITE ON hr.pay TO ann; REVOKE GRANT OPTION FOR WRITE ON hr.pay FROM ann")
        self.root.execute("GRANT USAGE ON SCHEMA hr TO bob; GRANT ALL ON hr.pay, hr.pay_id_seq TO bob")
        ann, bob = self.session("ann"), self.session("bob")
        ann.execute("INSERT INTO hr.pay (amount) VALUES (8)")
        self.root.execute("REVOKE ALL ON hr.pay FROM ann, bob")
        self.refuses(ann, "SELECT setval('hr.pay_id_seq', 500)")
        bob.execute("SELECT nextval('hr.pay_id_seq')")

    def test_a_grant_on_the_tenant_is_listed_and_revoked_behind_a_database_of_its_name(self):
        self.root.execute("GRANT READ ON DATABASE cnosdb TO ann")
        listed = "SELECT database_name, table_name, privilege_type, role_name FROM information_schema.database_privileges"
        self.assertEqual(self.root.execute(listed).fetchall(), [("cnosdb", "", "READ", "ann")])
        self.root.execute("CREATE DATABASE cnosdb; REVOKE ALL ON DATABASE cnosdb FROM ann, PUBLIC")
        self.assertEqual(self.root.execute(listed).fetchall(), [])
        self.refuses(self.session("ann"), "SELECT * FROM hr.pay")

    def test_read_stays_with_its_grantee_when_a_schema_gets_another_owner(self):
        self.root.execute("ALTER SCHEMA hr OWNER TO ann; GRANT READ ON DATABASE hr TO ann")
        listed = "SELECT role_name FROM information_schema.database_privileges WHERE privilege_type LIKE 'READ%'"
        self.assertEqual(self.root.execute(listed).fetchall(), [("ann",)])
        self.root.execute("ALTER SCHEMA hr OWNER TO bob")
        self.assertEqual(self.root.execute(listed).fetchall(), [("ann",)])
        self.session("ann").execute("SELECT * FROM hr.pay")
        self.refuses(self.session("ann"), "CREATE TABLE hr.t (a int)")
        self.refuses(self.session("bob"), "SELECT * FROM hr.pay")

    def test_a_dump_keeps_grants_that_were_passed_on(self):
        self.root.execute("""CREATE USER cy; GRANT USAGE ON SCHEMA hr TO ann, bob, cy;
            GRANT SELECT ON hr.pay TO ann WITH GRANT OPTION; SET ROLE ann; GRANT SELECT ON hr.pay TO bob; RESET ROLE;
            GRANT INSERT ON hr.pay TO cy WITH GRANT OPTION; SET ROLE cy; GRANT INSERT ON hr.pay TO ann WITH GRANT OPTION;
            SET ROLE ann; GRANT INSERT ON hr.pay TO bob; RESET ROLE; REVOKE USAGE ON SCHEMA hr FROM ann""")
        grants = "SELECT relacl::text FROM pg_class WHERE relname = 'pay'"
        with self.restored_dump() as root:
            self.assertEqual(root.execute(grants).fetchall(), self.root.execute(grants).fetchall())

    def test_a_dump_and_a_backup_keep_all_privileges(self):
        self.root.execute("""CREATE ROLE reader; COMMENT ON ROLE reader IS 'kept'; CREATE ROLE boss INHERIT owner; GRANT reader, boss TO ann;
            GRANT READ ON DATABASE plant TO reader; GRANT ALL ON DATABASE hr TO bob; GRANT INSERT ON DATABASE plant TO bob;
            GRANT WRITE, ALTER ON plant.site TO reader; GRANT READ ON DATABASE cnosdb TO reader;
            CREATE USER gone; ALTER VIEW plant.wages OWNER TO gone; ALTER TENANT cnosdb REMOVE USER gone""")
        ddl = definitions(self.root)
        with self.restored_dump() as root:
            self.assertEqual(definitions(root), ddl)
        self.root.execute("BACKUP ALL TO 'kept/'")
        with node.started(sys.argv[1]) as other:
            shutil.copytree(self.server.folder / "data/files/_cluster/kept", other.folder / "data/files/_cluster/kept")
            root = self.session("root", server=other)
            root.execute("RESTORE ALL FROM 'kept/'")
            self.assertEqual(definitions(root), ddl)
            self.assertEqual(sorted(name for name, *_ in root.execute("SHOW TENANTS")), ["cnosdb", "postgres"])


class Roles(Server):
    def test_two_tenants_each_have_their_own_reader(self):
        for tenant, user in [("north", "ann"), ("south", "bob")]:
            self.root.execute(f"CREATE TENANT {tenant}; ALTER TENANT {tenant} ADD USER {user} AS owner")
            self.session(user, tenant).execute("CREATE ROLE reader; CREATE TABLE t (a int); GRANT READ ON t TO reader")
        self.root.execute("DROP TENANT north")
        south = self.session("bob", "south")
        south.execute("SET ROLE reader; SELECT * FROM t")
        self.refuses(south, "DELETE FROM t")
        self.assertNotIn("reader", [name for name, *_ in self.root.execute("SHOW USERS")])
        self.root.execute("CREATE USER reader")
        self.refuses(self.session("root", "south"), "ALTER ROLE reader LOGIN", "ALTER TENANT south ADD USER reader AS member", sqlstate="42710")

    def test_an_owner_manages_roles_but_no_logins(self):
        self.root.execute("GRANT owner TO ann; CREATE ROLE mighty SUPERUSER")
        ann = self.session("ann")
        ann.execute("CREATE ROLE reader; CREATE ROLE writer; GRANT READ ON DATABASE hr TO reader; GRANT WRITE ON DATABASE plant TO writer")
        ann.execute("GRANT reader TO bob; GRANT writer TO bob")
        bob = self.session("bob")
        bob.execute("SELECT * FROM hr.pay; DELETE FROM plant.site")
        self.refuses(ann, "CREATE USER cy", "CREATE ROLE cy LOGIN", "ALTER ROLE reader LOGIN", "ALTER ROLE reader CREATEROLE", "DROP USER bob")
        self.refuses(ann, "ALTER USER bob PASSWORD 'a-long-secret'", "SET ROLE bob", "SET ROLE mighty", "GRANT mighty TO ann")
        ann.execute("ALTER TENANT cnosdb SET USER bob AS writer")
        self.refuses(bob, "SELECT * FROM hr.pay")
        self.refuses(ann, "DROP ROLE reader", sqlstate="2BP01")
        ann.execute("DROP OWNED BY reader; DROP ROLE reader; REVOKE member FROM bob")
        self.refuses(bob, "SELECT * FROM plant.site")

    def test_a_new_user_enters_with_its_first_grant(self):
        self.root.execute("ALTER USER ann COMMENT 'new' NOSUPERUSER; REVOKE ALL ON hr.pay FROM ann")
        with self.assertRaisesRegex(psycopg.OperationalError, "does not exist"):
            self.session("ann")
        self.root.execute("GRANT SELECT ON hr.pay TO ann")
        self.refuses(self.session("ann"), "SELECT * FROM hr.pay")
        self.root.execute("CREATE TENANT shop; ALTER TENANT shop ADD USER bob AS owner")
        self.refuses(self.root, "ALTER USER bob SET statement_timeout = '1s'", sqlstate="42704")

    def test_a_member_stays_when_only_its_admin_option_is_revoked(self):
        self.root.execute("GRANT member TO ann; REVOKE ADMIN OPTION FOR member FROM ann")
        self.session("ann")

    def test_a_superuser_cannot_take_over_a_user_that_it_lets_in(self):
        self.root.execute("CREATE USER cy SUPERUSER")
        cy = self.session("cy")
        cy.execute("GRANT member TO ann")
        self.refuses(cy, "ALTER USER ann PASSWORD 'a-long-secret'", "CREATE TENANT shop")


class Databases(Server):
    def test_createdb_gives_each_database_its_own_public(self):
        for name in ["first", "second"]:
            subprocess.run(["createdb", "-h", "127.0.0.1", "-p", str(self.server.port), "-U", "root", name], check=True)
            self.session("root", name).execute("CREATE TABLE public.t (a int)")
        self.root.execute("CREATE DATABASE third ENCODING 'UTF8'")
        self.session("root", "third").execute("CREATE TABLE public.t (a int)")

    def test_a_client_that_names_a_schema_does_not_fill_the_shared_public(self):
        db = self.session("root", "plant")
        self.refuses(db, "CREATE TABLE public.t (a int)", sqlstate="3F000")
        db.execute("CREATE TABLE t (a int); USE public; CREATE TABLE t (a int)")

    def test_a_request_without_a_database_means_public_even_if_one_has_its_users_name(self):
        self.root.execute("CREATE DATABASE ann; GRANT WRITE ON DATABASE ann, public TO ann")
        self.server.post(200, "/api/v1/write", "m v=1", auth=("ann", ""))
        self.assertEqual(self.root.execute("SELECT count(*) FROM public.m").fetchone(), (1,))


class Upgrade(unittest.TestCase):
    USERS = ("ann", "bob", "cy", "dee", "eve", "flo")
    OBJECTS = ("DATABASE hr", "DATABASE plant", "hr.pay", "plant.air", "plant.site", "plant.wages", "plant.latest")
    ACTIONS = (
        *(f"SELECT count(*) FROM {name}" for name in ["hr.pay", "plant.air", "plant.site"]),
        *(f"{verb} {name}" for verb in ["DELETE FROM", "TRUNCATE"] for name in ["hr.pay", "plant.air", "plant.site"]),
        "SELECT * FROM plant.wages UNION ALL SELECT id, amount FROM hr.pay",
        "INSERT INTO hr.pay (amount) VALUES (1)",
        "INSERT INTO plant.air (time, k, v) VALUES (5, 'b', 1)",
        "UPDATE plant.site SET name = name",
        "ALTER TABLE plant.site ADD COLUMN more int",
        "CREATE TABLE hr.more (a int PRIMARY KEY)",
        "CREATE ROLE more",
    )

    def allowed(self, server):
        """The view counts only with its rows, since it now takes a privilege of its own."""
        found = {}
        for user in self.USERS:
            db = server.connect(user=user)
            for action in [*self.ACTIONS, "SELECT * FROM plant.wages"]:
                try:
                    with db.transaction(force_rollback=True):
                        db.execute(action)
                    found[user, action] = True
                except psycopg.errors.InsufficientPrivilege:
                    found[user, action] = False
            found[user, "SELECT * FROM plant.wages"] |= found[user, "SELECT count(*) FROM hr.pay"]
            del found[user, self.ACTIONS[9]]
        return found

    def grant(self, root, seed):
        draw = random.Random(seed)
        root.execute(SCHEMA + "; CREATE USER cy; CREATE USER dee; CREATE USER eve; CREATE USER flo")
        # One role has the name of its only member, and one that of another member.
        roles = ["ann", "cy", "r1", "r2"]
        for role in roles:
            root.execute(f"CREATE ROLE {role}")
            for one in draw.sample(self.OBJECTS, draw.randint(1, 3)):
                root.execute(f"GRANT {draw.choice(['READ', 'WRITE', 'ALL', 'INSERT', 'USAGE'])} ON {one} TO {role}")
        for user, role in zip(self.USERS, [*roles, "owner", "member"], strict=True):
            root.execute(f"GRANT {role} TO {user}")

    def test_seeded_grants_allow_the_same_before_and_after(self):
        for seed in range(6):
            with self.subTest(seed), clusters.Cluster(clusters.last_binary()) as cluster:
                server = cluster.add()
                self.grant(server.connect(), seed)
                before = self.allowed(server)
                server.stop(signal.SIGTERM)
                server.binary = sys.argv[1]
                server.start()
                self.assertEqual(self.allowed(server), before)
                renamed = server.connect().execute("SELECT name FROM cluster_schema.problems WHERE kind = 'role'")
                self.assertEqual(renamed.fetchall(), [("role_cy",)])

    def test_views_functions_and_all_on_a_table_allow_the_same_before_and_after(self):
        expected = {
            ("ann", "DELETE FROM plant.wages"): False,
            ("ann", "INSERT INTO plant.log (id) VALUES (1)"): True,
            ("ann", "CREATE INDEX ON plant.log (n)"): True,
            ("ann", "ALTER TABLE plant.log RENAME TO journal"): True,
            ("bob", "DROP VIEW plant.names"): False,
            ("bob", "DROP MATERIALIZED VIEW plant.hours"): False,
            ("bob", "SELECT * FROM plant.hours"): True,
            ("root", "SELECT * FROM plant.names, plant.ids, plant.hours"): True,
        }

        def is_allowed(server, user, action):
            with server.connect(user=user) as db, db.transaction(force_rollback=True):
                found = outcome(db, action)
            # The upgrade stores the table's default anew, which can meet a change of that table.
            return is_allowed(server, user, action) if found == "40001" else found == "ok"

        def allowed(server):
            return {(user, action): is_allowed(server, user, action) for user, action in expected}

        with node.started(clusters.last_binary()) as server:
            with server.connect() as root:
                root.execute(SCHEMA + """; CREATE USER cy; CREATE ROLE keeper; CREATE ROLE writer; CREATE ROLE reader;
                    CREATE FUNCTION hr.one() RETURNS int LANGUAGE sql AS 'SELECT 1';
                    CREATE TABLE plant.log (id int PRIMARY KEY, n int DEFAULT hr.one());
                    GRANT WRITE ON plant.wages TO writer; GRANT ALL ON plant.log TO writer; GRANT READ ON DATABASE plant TO reader;
                    GRANT ALL ON DATABASE plant TO keeper; GRANT writer TO ann; GRANT keeper TO bob; GRANT keeper TO cy""")
                with server.connect(user="bob") as bob, server.connect(user="cy") as cy:
                    bob.execute("CREATE VIEW plant.names AS SELECT name FROM plant.site")
                    bob.execute("CREATE MATERIALIZED VIEW plant.hours AS SELECT date_trunc('hour', time), max(v) FROM plant.air GROUP BY 1")
                    cy.execute("CREATE VIEW plant.ids AS SELECT id FROM plant.site")
                root.execute("GRANT reader TO bob; ALTER TENANT cnosdb REMOVE USER cy")
            self.assertEqual(allowed(server), expected)
            server.stop()
            server.binary = sys.argv[1]
            server.start()
            self.assertEqual(allowed(server), expected)

    def test_an_old_dump_with_views_of_a_member_is_restored(self):
        with node.started(clusters.last_binary()) as old, node.started(sys.argv[1]) as new:
            with old.connect() as root:
                root.execute(SCHEMA + "; GRANT owner TO ann; CREATE ROLE writer; GRANT writer TO bob")
            with old.connect(user="ann") as ann:
                ann.execute("CREATE VIEW plant.pay AS SELECT * FROM hr.pay; CREATE VIEW plant.upper AS SELECT * FROM plant.pay")
                ann.execute("GRANT WRITE ON plant.pay TO writer")
            dump = subprocess.run([old.cli, "-p", str(old.port), "dump-ddl"], check=True, capture_output=True).stdout
            (new.folder / "dump.sql").write_bytes(dump)
            subprocess.run([new.cli, "-p", str(new.port), "restore-dump-ddl", new.folder / "dump.sql"], check=True)
            with new.connect(user="bob") as bob:
                bob.execute("SELECT * FROM plant.pay")
                self.assertEqual(refusal(bob, "DELETE FROM plant.pay"), "42501")

    def test_grants_hold_on_each_node_of_a_rolling_upgrade(self):
        self.ACTIONS = self.ACTIONS[:-1]
        with clusters.Cluster(clusters.last_binary()) as cluster:
            nodes = [cluster.add() for _ in range(3)]
            self.grant(nodes[0].connect(), 1)
            before = self.allowed(nodes[0])
            for server in nodes:
                server.stop(signal.SIGTERM)
                server.binary = sys.argv[1]
                server.start()
                self.assertEqual(self.allowed(server), before)
                if server is nodes[0]:
                    self.assertEqual(refusal(server.connect(), "GRANT READ ON DATABASE hr TO flo"), "55000")
            root = nodes[0].connect()

            def is_granted():
                with contextlib.suppress(psycopg.errors.ObjectNotInPrerequisiteState):
                    return root.execute("GRANT READ ON DATABASE hr TO flo")

            clusters.until(is_granted)
            nodes[1].connect(user="flo").execute("SELECT * FROM hr.pay")


if __name__ == "__main__":
    main()
