"""`cnosdb-cli` at a terminal, on three nodes: at_the_prompt.py CNOSDB_BINARY"""

import pathlib
import sys
import unittest
import urllib.parse

import clusters
from pods import main
from terminal import Prompt


class Tour(unittest.TestCase):
    def test_a_tenant_is_set_up_and_described_and_outlives_the_node_of_the_prompt(self):
        cluster = self.enterContext(clusters.Cluster(sys.argv[1]))
        nodes = [cluster.add() for _ in range(3)]
        hosts = [urllib.parse.urlsplit(node.url).netloc.removeprefix("root@") for node in nodes]
        prompt = Prompt([pathlib.Path(sys.argv[1]).with_name("cnosdb-cli"), f"postgresql://root@{','.join(hosts)}/cnosdb"], cluster.folder)
        self.addCleanup(prompt.process.kill)
        prompt.type("CREATE TENANT acme WITH (comment = 'a customer', max_series = 1000, object_config max_databases = 3);", "CREATE TENANT\r")
        prompt.type("\\tenants", "a customer", "max_series = 1000", "max_databases = 3")
        prompt.type("\\nodes", "(3 rows)")
        pathlib.Path(cluster.folder, "two words.sql").write_text("\\echo 'it''s' read")
        prompt.type("\\i 'two words.sql'", "it's read")
        prompt.type("\\c acme")
        prompt.type("CREATE DATABASE plant WITH (ttl = '200y', shard = 2, replica = 3); USE plant;", "CREATE DATABASE\r")
        prompt.type("CREATE TABLE air (v DOUBLE CHECK (v > 0), TAGS(site, room)) WITH (ttl = '36500d');", "CREATE TABLE\r")
        prompt.type("COPY air FROM STDIN CSV;")
        prompt.type("2026-01-01,a,hall,1\n2026-01-01,a,lab,2\n\\.", "COPY 2")
        prompt.type("CREATE MATERIALIZED VIEW days AS SELECT date_trunc('day', time), sum(v) FROM air GROUP BY 1;")
        prompt.type("\\d air", "series table", "Tags: site, room", "PRIMARY KEY", "CHECK", "Retention: 36500 days", "SHARD 2, REPLICA 3", "2 rows", "Views: days")
        prompt.type('CREATE TABLE "o\'dd" (id serial PRIMARY KEY, name text); CREATE INDEX by_name ON "o\'dd" (name);')
        prompt.type('INSERT INTO "o\'dd" (name) VALUES (\'fresh\');', "INSERT 0 1")
        self.assertRegex(prompt.type('\\d "o\'dd"'), "Size: [1-9]")
        prompt.type('\\d "o\'dd"', "ordinary table", "nextval", "Indexes: CREATE INDEX by_name")
        prompt.type("\\d days", "materialized view", "GROUP BY")
        prompt.type("CREATE ROLE reader; GRANT SELECT ON air TO reader;")
        for command, wanted in ("di by*", "by_name"), ("dm", "days"), ("ds", "id_seq"), ("dp air", "reader=r"):
            prompt.type(f"\\{command}", wanted, "(1 row)")

        nodes[0].stop()
        prompt.type("SELECT 1;", f'Connected again to "acme" on {hosts[1]}')
        clusters.until(lambda: "INSERT 0 1" in prompt.type("INSERT INTO plant.air (time, site, room, v) VALUES ('2026-01-02', 'a', 'lab', 39);"))
        clusters.until(lambda: "| 42 " in prompt.type("SELECT sum(v) FROM plant.air;"))
        clusters.until(lambda: "| node " in prompt.type("\\problems"))
        prompt.leave()


if __name__ == "__main__":
    main()
