"""`cnosdb-cli` takes the certificates that psql takes, and meets or refuses each demand: tls.py CNOSDB_BINARY [TEST…]"""

import os
import pathlib
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
import unittest

import node
from clusters import until
from old_databases import PASSWORD, publisher
from pods import main

CLI = f"{sys.argv[1]}-cli"
AUTHORITY = "basicConstraints=critical,CA:TRUE"
IS_ENCRYPTED = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()"


class Files(unittest.TestCase):
    """Works in a directory that is also the clients' home."""

    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / ".postgresql").mkdir()
        for name in "root", "other":
            self.issue(name, name, None, AUTHORITY)

    def openssl(self, words):
        subprocess.run(["openssl", *words.split()], cwd=self.folder, check=True, capture_output=True)

    def issue(self, name, subject, issuer, *extensions, days=2):
        """Writes NAME.crt and NAME.key as PostgreSQL's manual does. Without extensions, OpenSSL 3.0 makes it version 1."""
        self.openssl(f"req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={subject} -keyout {name}.key -out request")
        (self.folder / "extensions").write_text("\n".join(extensions))
        signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else f"-signkey {name}.key"
        self.openssl(f"x509 -req -in request -days {days} {signer} -out {name}.crt {'-extfile extensions' if extensions else ''}")
        if issuer not in (None, "root"):
            with (self.folder / f"{name}.crt").open("a") as chain:
                chain.write((self.folder / f"{issuer}.crt").read_text())

    def revoke(self, file, issuer, *names):
        """Writes a revocation list of version 1."""
        (self.folder / "index").write_text("")
        (self.folder / "ca").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1")
        for task in *(f"-revoke {name}.crt" for name in names), f"-gencrl -out {file}":
            self.openssl(f"ca -config ca -cert {issuer}.crt -keyfile {issuer}.key {task}")

    def call(self, client, parameters, query="SELECT true", **variables):
        known = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "PGPASSWORD": PASSWORD, "PGUSER": "reader", "PGHOSTADDR": "127.0.0.1"}
        command = [client, f"host=localhost port={self.port} dbname=cnosdb {parameters}", "-XAtwc", query]
        return subprocess.run(command, env=known | variables, cwd=self.folder, capture_output=True, text=True, check=False)


class BesidePsql(Files):
    def setUp(self):
        super().setUp()
        self.db = self.enterContext(publisher())
        self.port, self.data = self.db.info.port, pathlib.Path(self.db.execute("SHOW data_directory").fetchone()[0])

    def serve(self, name):
        for file, target in (f"{name}.crt", "server.crt"), (f"{name}.key", "server.key"), ("root.crt", "root.crt"):
            os.chown(shutil.copy(self.folder / file, self.data / target), self.data.stat().st_uid, -1)
        for setting in "ssl = on", "ssl_ca_file = 'root.crt'", f"log_line_prefix = '{name}'":
            self.db.execute(f"ALTER SYSTEM SET {setting}")
        self.db.execute("SELECT pg_reload_conf()")
        until(lambda: self.db.execute("SHOW log_line_prefix").fetchone() == (name,))

    def expect(self, encrypted, parameters, **variables):
        """Checks that both clients say `t` or `f`, or are refused if `encrypted` is empty."""
        with self.subTest(parameters, **variables):
            ours, theirs = (self.call(client, parameters, IS_ENCRYPTED, **variables) for client in (CLI, "psql"))
            self.assertEqual((theirs.stdout.strip(), theirs.returncode), (encrypted, 0 if encrypted else 2), theirs.stderr)
            self.assertEqual((ours.stdout, ours.returncode), (theirs.stdout, theirs.returncode), ours.stderr)

    def test_certificates_are_judged_as_by_psql(self):
        self.issue("middle", "middle", "root", AUTHORITY)
        self.issue("leaf", "leaf", "root", "basicConstraints=CA:FALSE")
        self.issue("bound", "bound", "root", AUTHORITY, "nameConstraints=permitted;DNS:example.com")
        # Another authority has the name of the trusted one.
        self.issue("forger", "root", None, AUTHORITY)
        for name, is_trusted, names_host, *request in [
            ("version_1", True, True, "db.test", "root"),
            ("chained", True, True, "db.test", "middle"),
            ("authority", True, True, "db.test", "root", AUTHORITY),
            ("wildcard", True, True, "x", "root", "subjectAltName=DNS:*.test"),
            ("address", True, True, "db.test", "root", "subjectAltName=IP:10.0.0.1"),
            ("renamed", True, False, "db.test", "root", "subjectAltName=DNS:elsewhere"),
            ("elsewhere", True, False, "elsewhere", "root"),
            ("foreign", False, False, "db.test", "other"),
            ("forged", False, False, "db.test", "forger"),
            ("of_leaf", False, False, "db.test", "leaf"),
            ("out_of_bounds", False, False, "db.test", "bound"),
            ("of_client", False, False, "db.test", "root", "extendedKeyUsage=clientAuth"),
        ]:
            with self.subTest(certificate=name):
                self.issue(name, *request)
                self.serve(name)
                self.expect("t", "")
                self.expect("t" * is_trusted, "host=db.test sslmode=require", PGSSLROOTCERT="root.crt")
                self.expect("t" * names_host, "host=db.test sslrootcert=root.crt", PGSSLMODE="verify-full")

    def test_a_self_signed_certificate_needs_its_name_and_its_validity(self):
        for name, extensions, days in ("own", [AUTHORITY], 2), ("old", [], 2), ("expired", [AUTHORITY], -1):
            self.issue(name, "localhost", None, *extensions, days=days)
            self.serve(name)
            self.expect("t" * (days > 0), f"sslmode=verify-full sslrootcert={name}.crt")
            self.expect("", f"sslmode=verify-full sslrootcert={name}.crt host=127.0.0.1")

    def test_a_listed_server_cannot_sign_for_another(self):
        self.issue("listed", "localhost", None, "basicConstraints=CA:FALSE")
        self.issue("signed", "db.test", "listed", "subjectAltName=DNS:localhost")
        for name, encrypted in ("listed", "t"), ("signed", ""):
            self.serve(name)
            self.expect(encrypted, "sslmode=verify-full sslrootcert=listed.crt")

    def test_modes_files_and_revocation_lists_are_those_of_psql(self):
        self.expect("f", "", PGSSLROOTCERT="missing")
        self.expect("", "", PGSSLMODE="require")
        self.issue("server", "localhost", "root")
        self.serve("server")
        for encrypted, mode in ("f", "disable"), ("f", "allow"), ("t", "prefer"), ("t", "require"), ("", "verify-ca"), ("", "wrong"):
            self.expect(encrypted, "", PGSSLMODE=mode)
        self.expect("t", "channel_binding=require ssl_max_protocol_version=TLSv1.2")
        self.expect("", "user=root", PGCHANNELBINDING="require")
        self.expect("", "sslmode=disable", PGCHANNELBINDING="require")
        (self.folder / "lists").mkdir()
        self.revoke("empty.crl", "root")
        self.revoke("lists/server.crl", "root", "server")
        self.revoke("foreign.crl", "other")
        self.openssl("rehash lists")
        shutil.copy(self.folder / "root.crt", self.folder / ".postgresql/root.crt")
        self.expect("t", "sslmode=verify-full", PGSSLCRL="empty.crl")
        for variable in {"PGSSLCRL": "lists/server.crl"}, {"PGSSLCRL": "foreign.crl"}, {"PGSSLCRLDIR": "lists"}:
            self.expect("", "sslmode=require", **variable)
        shutil.copy(self.folder / "lists/server.crl", self.folder / ".postgresql/root.crl")
        self.expect("", "sslmode=require")
        (self.folder / ".postgresql/root.crl").unlink()
        shutil.copy(self.folder / "other.crt", self.folder / ".postgresql/root.crt")
        self.expect("", "sslmode=require")

    def test_the_rules_of_the_server_decide_about_tls_and_the_clients_certificate(self):
        self.issue("server", "localhost", "root")
        self.issue("client", "reader", "root")
        (self.data / "pg_hba.conf").write_text("hostssl all reader all cert\nhostnossl all root all trust\nlocal all all trust")
        self.serve("server")
        self.expect("f", "user=root")
        self.expect("", "")
        self.expect("t", "sslmode=allow", PGSSLCERT="client.crt", PGSSLKEY="client.key")
        for ending in "crt", "key":
            shutil.copy(self.folder / f"client.{ending}", self.folder / f".postgresql/postgresql.{ending}")
        self.expect("t", "")
        self.assertEqual([self.call(CLI, "", PGSSLCERTMODE=mode).returncode for mode in ("require", "disable")], [0, 2])
        for encrypted, user in ("f", self.data.owner()), ("", "daemon"):
            self.expect(encrypted, f"host={self.data.parent} sslmode=require", PGHOSTADDR="", PGREQUIREPEER=user)


class Impostor(Files):
    """A server that asks for the password in plain text, and notes what it gets."""

    def setUp(self):
        super().setUp()
        self.issue("server", "localhost", "root")
        self.tls, self.answers = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
        self.tls.load_cert_chain(self.folder / "server.crt", self.folder / "server.key")
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.port = listener.getsockname()[1]
        threading.Thread(target=self.serve, args=(listener,), daemon=True).start()

    def serve(self, listener):
        while True:
            client, _ = listener.accept()
            try:
                if len(client.recv(1000)) == 8:
                    client.sendall(b"S")
                    client = self.tls.wrap_socket(client, server_side=True)
                    client.recv(1000)
                client.sendall(struct.pack("!cII", b"R", 8, 3))
                self.answers.append(client.recv(1000))
            except OSError:
                pass
            client.close()

    def gets_password(self, **variables):
        self.answers.clear()
        said = self.call(CLI, "", **variables).stderr
        return any(PASSWORD.encode() in answer for answer in self.answers), said

    def test_no_password_is_sent_while_a_demand_is_not_met(self):
        self.revoke("server.crl", "root", "server")
        for reason, variables in [
            ("no trusted", {"PGSSLMODE": "verify-full", "PGSSLROOTCERT": "other.crt"}),
            ("no trusted", {"PGSSLROOTCERT": "other.crt"}),
            ("no trusted", {"PGSSLROOTCERT": "system"}),
            ("needs sslmode=verify-full", {"PGSSLROOTCERT": "system", "PGSSLMODE": "require"}),
            ("read missing", {"PGSSLROOTCERT": "missing"}),
            ("read missing", {"PGSSLCERT": "missing"}),
            ("read missing", {"PGSSLROOTCERT": "root.crt", "PGSSLCRL": "missing"}),
            ("revoked", {"PGSSLROOTCERT": "root.crt", "PGSSLCRL": "server.crl"}),
            ("need authorities", {"PGSSLCRL": "server.crl"}),
            ("channel_binding=require", {"PGCHANNELBINDING": "require"}),
            ("require_auth", {"PGREQUIREAUTH": "scram-sha-256"}),
            ("require_auth", {"PGREQUIREAUTH": "!password,!md5", "PGSSLMODE": "disable"}),
            ("must list", {"PGREQUIREAUTH": "password,!md5"}),
            ("sslcertmode=require", {"PGSSLCERTMODE": "require"}),
            ("gssencmode", {"PGGSSENCMODE": "require"}),
        ]:
            with self.subTest(**variables):
                is_sent, said = self.gets_password(**variables)
                self.assertEqual((is_sent, reason in said), (False, True), said)
        system = {"PGSSLROOTCERT": "system", "SSL_CERT_FILE": "root.crt"}
        for variables in {}, {"PGREQUIREAUTH": "md5,password"}, {"PGREQUIREAUTH": "!none"}, system:
            self.assertTrue(*self.gets_password(**variables))


class Cnosdb(Files):
    def started(self, name):
        return node.started(sys.argv[1], f"[security]\ncertificate = '{self.folder}/{name}.crt'\nprivate_key = '{self.folder}/{name}.key'")

    def test_a_login_is_bound_to_the_certificate(self):
        self.issue("own", "localhost", None, AUTHORITY)
        server = self.enterContext(self.started("own"))
        self.port = server.port
        self.enterContext(server.connect()).execute("ALTER USER root PASSWORD 'secret'")
        demands = "user=root channel_binding=require require_auth=scram-sha-256 sslmode=verify-full sslrootcert=own.crt"
        for negotiation in "postgres", "direct":
            done = self.call(CLI, demands, PGSSLNEGOTIATION=negotiation, PGPASSWORD="secret")
            self.assertEqual((done.stdout, done.stderr), ("t\n", ""))

    def test_the_server_names_the_version_of_a_certificate_that_it_refuses(self):
        self.issue("old", "localhost", "root")
        with self.assertRaisesRegex(RuntimeError, "security.certificate: .*X.509 version 1"), self.started("old"):
            pass


if __name__ == "__main__":
    main()
