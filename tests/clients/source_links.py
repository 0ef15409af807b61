"""Certificates as other manuals make them, WebSocket and proxies: source_links.py CNOSDB_BINARY [TEST…]"""

import contextlib
import http.server
import json
import os
import pathlib
import select
import shutil
import socket
import subprocess
import sys
import threading
import unittest
import unittest.mock

import authorities
import brokers
import clusters
import psycopg
from brokers import connection
from clusters import until
from old_databases import PASSWORD, Mariadb, publisher
from pods import main


class Tunnel(http.server.BaseHTTPRequestHandler):
    """A proxy that leads to one server."""

    def do_CONNECT(self):
        self.server.asked.append(self.path)
        with contextlib.suppress(OSError), socket.create_connection(self.server.target) as target:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {target: self.connection, self.connection: target}
            while piece := (ready := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                other[ready].sendall(piece)


class Links(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(clusters.Cluster(sys.argv[1]))
        self.folder, self.keys = self.cluster.folder, self.cluster.folder / "keys"
        self.keys.write_text(f'password = "{PASSWORD}"')
        self.root, self.root_key = brokers.make_certificate(self.folder, "root", ())
        self.stranger = brokers.make_certificate(self.folder, "stranger", ())[0]

    def signed(self, name, *options):
        """Returns a certificate with only a common name, and its key. Without options, OpenSSL 3.0 makes it version 1."""
        files = self.folder / f"{name}.pem", self.folder / f"{name}.key"
        request = ["openssl", "req", "-new", "-nodes", "-subj", "/CN=server", "-addext", "basicConstraints=CA:FALSE", "-keyout", files[1]]
        sign = ["openssl", "x509", "-req", "-CA", self.root, "-CAkey", self.root_key, "-out", files[0], *options]
        subprocess.run(sign, input=subprocess.run(request, check=True, capture_output=True).stdout, check=True, capture_output=True)
        return files

    def assert_copies(self, cases):
        """Each case has a URL, a `ca_file`, and a part of its error, if it has one."""
        settings = [connection(f"c{n}", url, keys_file=self.keys, **({"ca_file": ca} if ca else {})) for n, (url, ca, _) in enumerate(cases)]
        db = self.cluster.add(settings="".join(settings)).connect()
        for n, (url, _, said) in enumerate(cases):
            with self.subTest(url), self.assertRaisesRegex(psycopg.Error, said) if said else contextlib.nullcontext():
                self.assertEqual(db.execute(f"COPY INTO DATABASE d{n} FROM 'c{n}'").rowcount, 1)

    def test_mosquitto_is_read_over_websocket_and_with_a_certificate_of_version_1(self):
        broker, (certificate, key) = brokers.Mosquitto(self.cluster.stack, PASSWORD), self.signed("old")
        tls, web = f"certfile {certificate}\nkeyfile {key}\n", "protocol websockets\nsocket_domain ipv4\n"
        urls = {scheme: f"{scheme}://127.0.0.1:{broker.listen(it)}" for scheme, it in {"mqtts": tls, "ws": web, "wss": web + tls}.items()}
        settings = [connection(name, urls[name], ca_file=certificate) for name in ("mqtts", "wss")]
        settings += [connection("ws", urls["ws"]), connection("other", urls["mqtts"], ca_file=self.stranger)]
        db = self.cluster.add(settings="".join(settings)).connect()
        db.execute("CREATE TABLE t (payload text) USING heap")
        broker.send("t", ["x" * 100_000], retain=True)
        for name in *urls, "other":
            db.execute(f"CREATE SOURCE {name} FROM '{name}' INTO t WITH (topic = t, format = text)")
        until(lambda: "own certificate into ca_file" in str(clusters.rows(db, "SHOW SOURCES")))
        until(lambda: db.execute("SELECT length(payload) FROM t").fetchall() == [(100_000,)] * 3)

    def test_postgresql_takes_the_modes_of_libpq_and_binds_its_login(self):
        certificate, key = self.signed("nameless", "-copy_extensions", "copy")
        old = self.enterContext(publisher())
        old.execute("CREATE TABLE t AS SELECT 1 AS n")
        url = f"postgres://reader@127.0.0.1:{old.info.port}/{old.info.dbname}?sslmode="
        self.assert_copies([(url + "prefer&channel_binding=prefer", None, ""), (url + "prefer&channel_binding=require", None, "offers no TLS")])
        data = pathlib.Path(old.execute("SHOW data_directory").fetchone()[0])
        for file, name in (certificate, "server.crt"), (key, "server.key"):
            os.chown(shutil.copy(file, data / name), data.stat().st_uid, -1)
        old.execute("ALTER SYSTEM SET ssl = on")
        old.execute("SELECT pg_reload_conf()")
        until(lambda: old.execute("SHOW ssl").fetchone() == ("on",))
        self.cluster = self.enterContext(clusters.Cluster(sys.argv[1]))
        bound = url + "verify-ca&channel_binding=require"
        cases = [(bound, self.root, ""), (bound.replace("reader@", "root@"), self.root, "needs a login by scram"), (url + "verify-full", certificate, "")]
        self.assert_copies([*cases, (url + "verify-full", self.root, "subjectAltName"), (url + "verify-ca", self.stranger, "certificate")])

    def test_postgresql_is_read_over_tls_by_default_unless_it_admits_only_plain_text(self):
        certificate, key = self.signed("old", "-subj", "/CN=127.0.0.1")
        old = self.enterContext(publisher())
        old.execute(f"CREATE TABLE t AS SELECT 1 AS n; CREATE USER plain PASSWORD $${PASSWORD}$$ IN ROLE pg_read_all_data")
        data = pathlib.Path(old.execute("SHOW data_directory").fetchone()[0])
        for file, name in (certificate, "server.crt"), (key, "server.key"):
            os.chown(shutil.copy(file, data / name), data.stat().st_uid, -1)
        rules = "hostssl all reader all scram-sha-256", "hostnossl all plain all scram-sha-256", "host all root all trust"
        (data / "pg_hba.conf").write_text("\n".join(rules))
        old.execute("ALTER SYSTEM SET ssl = on")
        old.execute("SELECT pg_reload_conf()")
        until(lambda: old.execute("SHOW ssl").fetchone() == ("on",))
        url = f"postgres://reader@127.0.0.1:{old.info.port}/{old.info.dbname}"
        cases = [(url, None, ""), (url.replace("reader@", "plain@"), None, ""), (url + "?sslmode=disable", None, "no encryption")]
        self.assert_copies([*cases, (url + "?sslmode=verify-full", self.root, ""), (url + "?sslmode=require", None, "certificate")])

    def test_mariadb_needs_no_name_in_its_certificate_with_verify_ca(self):
        certificate, key = self.signed("nameless", "-copy_extensions", "copy")
        old = Mariadb(self.cluster.stack, f"--ssl-cert={certificate}", f"--ssl-key={key}")
        old.execute(f'CREATE DATABASE d; CREATE TABLE d.t AS SELECT 1 AS n; GRANT SELECT ON d.* TO reader IDENTIFIED BY "{PASSWORD}" REQUIRE SSL')
        url = f"mysql://reader@127.0.0.1:{old.port}/d?sslmode=verify-"
        by_default = [(url.partition("?")[0], None, ""), (url.replace("verify-", "disable"), None, "Access denied")]
        self.assert_copies([*by_default, (url + "ca", self.root, ""), (url + "full", self.root, "sslmode=verify-ca"), (url + "ca", self.stranger, "certificate")])

    def test_only_a_connection_that_asks_for_it_goes_through_https_proxy(self):
        authority = authorities.Authority(self.folder, "authority")
        registry = authorities.TokenService(self.cluster.stack, authority)
        registry.pages["/schemas/ids/1"] = json.dumps({"schema": '{"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]}'})
        proxy = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Tunnel))
        address = registry.url.removeprefix("https://")
        proxy.asked, proxy.target = [], tuple(address.split(":"))
        threading.Thread(target=proxy.serve_forever, args=[0.05], daemon=True).start()
        self.addCleanup(proxy.shutdown)
        settings = "".join(connection(name, registry.url, ca_file=authority.file) for name in ("direct", "proxied")) + "use_proxy = true"
        with unittest.mock.patch.dict(os.environ, HTTPS_PROXY=f"http://127.0.0.1:{proxy.server_port}", NO_PROXY="", no_proxy=""):
            db = self.cluster.add(settings=settings).connect()
        for name, asked in ("direct", []), ("proxied", [address]):
            found = db.execute(rf"TRY SOURCE ON '\x000000000102' WITH (format = avro, schema_registry = {name})").fetchall()
            self.assertEqual((found, proxy.asked), ([({"n": 1},)], asked))


if __name__ == "__main__":
    main()
