"""API tokens, OIDC, client certificates, and the identity of a named store.

    logins.py CNOSDB_BINARY [CLASS]…
"""

import base64
import contextlib
import hashlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time
import unittest

import influxdb
import influxdb_client
import lifecycle
import psycopg
import requests
from authorities import Authority, TokenService
from clusters import rows
from influxdb_client.client.write_api import SYNCHRONOUS
from joserfc import jwk, jwt
from lifecycle import Server, three_nodes, until
from pods import main

ISSUER = "https://issuer.test"


class LoginTest(unittest.TestCase):
    def setUp(self):
        self.stack = self.enterContext(contextlib.ExitStack())
        self.folder = pathlib.Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        self.authority = Authority(self.folder, "authority")
        own = self.authority.issue("server")
        self.tls = f'[security]\ncertificate = "{own}"\nprivate_key = "{own}"\n'

    def serve(self, settings="", **environment):
        self.use(Server(self.stack, self.tls + settings, **environment).start().ready())

    def use(self, node):
        self.node, self.db = node, node.connect()

    def add_user(self, name, options="login = 'token'"):
        self.db.execute(f'CREATE USER "{name}" WITH {options}; ALTER TENANT cnosdb ADD USER "{name}" AS owner')

    def create_token(self, words):
        return self.db.execute(f"CREATE TOKEN {words}").fetchone()[0]

    def post(self, path, **options):
        return requests.post(f"https://{self.node.address('http')}{path}", verify=self.authority.file, **options)

    def by_http(self, token=None, scheme="Bearer", **options):
        """Returns the user of a request, or its status and error."""
        options.setdefault("headers", {"Authorization": f"{scheme} {token}"} if token else {})
        try:
            answer = self.post("/api/v1/sql", data="SELECT current_user", **options)
        except requests.ConnectionError:
            return "no connection"
        return answer.text.splitlines()[-1] if answer.ok else f"{answer.status_code} {answer.text}"

    def connect(self, user, password=None, **options):
        options = {"sslmode": "verify-full", "sslrootcert": self.authority.file, "autocommit": True, **options}
        return psycopg.connect(host="127.0.0.1", port=self.node.ports["pg"], dbname="cnosdb", user=user, password=password, **options)

    def by_pg(self, *login, **options):
        """Returns the user of a session, or the error."""
        try:
            with self.connect(*login, **options) as db:
                return db.execute("SELECT current_user").fetchone()[0]
        except psycopg.OperationalError as error:
            return str(error)

    def assert_accepted(self, user, token):
        self.assertEqual([self.by_http(token), self.by_http(token, "Token"), self.by_pg(user, token)], [user] * 3)

    def assert_refused(self, user, token, reason):
        self.assertRegex(self.by_http(token), f"^401 .*{reason}")
        self.assertRegex(self.by_pg(user, token), f"FATAL.*{reason}")

    def assert_fails(self, db, statement, sqlstate):
        with self.assertRaises(psycopg.Error, msg=statement) as raised:
            db.execute(statement)
        self.assertEqual(raised.exception.sqlstate, sqlstate, statement)


class ApiTokens(LoginTest):
    def test_clients_send_a_token_in_their_own_ways_and_no_file_holds_it(self):
        self.serve(CNOSDB_LOG="debug,openraft=off")
        self.add_user("ada", "password = 'secret'")
        token, ca = self.create_token("agent FOR ada"), str(self.authority.file)
        with influxdb_client.InfluxDBClient(f"https://{self.node.address('http')}", token, org="-", ssl_ca_cert=ca) as client:
            client.write_api(SYNCHRONOUS).write("public", record="air v=1 1")
        with influxdb.InfluxDBClient("127.0.0.1", self.node.ports["http"], "any", token, "public", ssl=True, verify_ssl=ca) as client:
            self.assertEqual([point["v"] for point in client.query("SELECT v FROM air").get_points()], [1])
        self.assertEqual([self.by_http(params={"p": token}), self.by_http("ada:secret", "Token")], ["ada", "ada"])
        audit = [json.loads(line) for line in (self.node.folder / "data/audit.log").read_text().splitlines()]
        self.assertEqual([(one["user"], one["token"], one["outcome"]) for one in audit if "token" in one], [("ada", "agent", "ok")])
        self.assertIn("CREATE TOKEN", str(audit))
        login = self.post("/api/v1/login", json={"user": "ada", "password": token}).json()["token"]
        self.assertEqual(self.by_http(login), "ada")
        self.assertNotIn(token, str([rows(self.db, f"SHOW {what}") for what in ("TOKENS", "DDL")]))
        self.db.execute("DROP TOKEN agent FOR ada")
        for answer in self.by_http(login), self.by_http(auth=("root", token)):
            self.assertRegex(answer, "^401 .*unknown")
        self.node.kill()
        self.assertEqual([file for file in self.node.folder.rglob("*") if file.is_file() and token.encode() in file.read_bytes()], [])

    def test_a_token_follows_its_user_and_ends_on_all_nodes_at_once(self):
        first, second, third = three_nodes(self.stack, "query", self.tls)
        self.use(second)
        self.add_user("ada")
        for self.node in first, third:
            token = self.create_token("a FOR ada")
            self.assert_accepted("ada", token)
            self.db.execute("DROP TOKEN a FOR ada")
            self.assert_refused("ada", token, "unknown")
        token = self.create_token("a FOR ada")
        self.db.execute("ALTER USER ada RENAME TO eve")
        self.add_user("ada")
        self.assert_accepted("eve", token)
        self.assertIn("does not belong", self.by_pg("ada", token))
        self.db.execute("DROP USER eve")
        self.add_user("eve")
        self.assert_refused("eve", token, "unknown")

    def test_the_login_method_token_ends_passwords_and_trust(self):
        self.serve()
        self.add_user("ada", "LOGIN PASSWORD 'secret'")
        self.add_user("bob")
        login = self.post("/api/v1/login", json={"user": "ada", "password": "secret"}).json()["token"]
        self.assertEqual(self.by_http(auth=("ada", "secret")), "ada")
        self.db.execute("ALTER USER ada SET login = 'token'")
        for answer in self.by_http(login), self.by_http(auth=("ada", "secret")), self.by_http(auth=("bob", "")):
            self.assertRegex(answer, "^401")
        self.assertIn("unknown", self.by_pg("ada", "secret"))
        self.assertIn("needs TLS", self.by_pg("bob", self.create_token("b FOR bob"), sslmode="disable"))
        self.db.execute("ALTER USER ada SET login = 'password'")
        self.assertEqual(self.by_pg("ada", "secret"), "ada")

    def test_statements_check_their_input_privileges_and_transaction(self):
        self.serve()
        self.add_user("ada")
        self.create_token("own")
        token = self.db.execute("CREATE TOKEN a FOR ada", prepare=True, binary=True).fetchone()[0]
        self.assertEqual(rows(self.db, "CREATE TOKEN IF NOT EXISTS a FOR ada"), [])
        for statement, sqlstate in {
            "CREATE TOKEN a FOR ada": "42710",
            f"CREATE TOKEN b HASH '{hashlib.sha256(token.encode()).hexdigest()}'": "42710",
            "CREATE TOKEN b FOR nobody": "42704",
            "CREATE TOKEN b VALID UNTIL 'soon'": "22007",
            "CREATE TOKEN b VALID UNTIL '2001-01-01'": "22023",
            "CREATE TOKEN b HASH 'abc'": "22023",
            "DROP TOKEN a": "42704",
            "ALTER USER ada SET login = 'ldap'": "22023",
            "ALTER USER root SET login = 'token'": "55006",
        }.items():
            self.assert_fails(self.db, statement, sqlstate)
        with self.db.transaction(force_rollback=True):
            undone = self.create_token("b FOR ada")
        self.assert_refused("ada", undone, "unknown")
        with self.connect("ada", token) as own:
            for statement in "CREATE TOKEN b", "DROP TOKEN own FOR root", "ALTER USER ada SET login = 'password'":
                self.assert_fails(own, statement, "42501")
            self.assertEqual([one["token_name"] for one in rows(own, "SHOW TOKENS")], ["a"])
            own.execute("DROP TOKEN a")
        self.assertEqual([one["token_name"] for one in rows(self.db, "SHOW TOKENS")], ["own"])

    def test_tokens_survive_a_restart_a_backup_and_a_dump(self):
        store = f'[stores.all]\nurl = "{self.folder}/store"\n'
        self.serve(store)
        self.add_user("ada")
        token, of_root = self.create_token("\"it's\" FOR ada VALID UNTIL '2200-01-01 02:00+02'"), self.create_token("own")
        imported, expired, short = "i" * 86 + "==", "e" * 32, "s" * 31
        for secret, end in (imported, "infinity"), (expired, "2001-01-01"), (short, "infinity"):
            self.db.execute(f"CREATE TOKEN {secret[0]} FOR ada VALID UNTIL '{end}' HASH '{hashlib.sha256(secret.encode()).hexdigest()}'")
        dump = [line for (line,) in self.db.execute("SHOW DDL") if not line.startswith("\\")]
        self.db.execute("BACKUP ALL TO 'all'")
        self.node.kill()
        self.use(self.node.start().ready())
        for statements in [], ["ALTER USER root PASSWORD 'new'", "RESTORE ALL FROM 'all'"], ["SET TIME ZONE 'Asia/Tokyo'", *dump]:
            if statements:
                self.serve(store)
            earlier = self.create_token("earlier")
            for statement in statements:
                self.db.execute(statement)
            self.assert_accepted("ada", token)
            self.assertEqual([self.by_http(one, "Token") for one in (imported, of_root, earlier)], ["ada", "root", "root"])
            self.assert_refused("ada", expired, "expired")
            self.assert_refused("ada", short, "unknown")
            self.assertEqual(rows(self.db, "SHOW TOKENS FOR ada")[0]["valid_until"], "2200-01-01 00:00:00")


def new_key(name):
    return jwk.ECKey.generate_key("P-256", {"kid": name})


def key_set(*keys):
    return json.dumps({"keys": [{"kty": "unheard of"}, *(key.as_dict(private=False) for key in keys)]})


def signed(key, algorithm=None, **claims):
    claims = {"iss": ISSUER, "aud": "cnosdb", "sub": "ada", "exp": int(time.time()) + 600, **claims}
    algorithm = algorithm or key.get("alg") or {"RSA": "RS256", "EC": "ES256", "oct": "HS256"}[key.key_type]
    return jwt.encode({"alg": algorithm, "kid": key.kid}, {name: value for name, value in claims.items() if value is not None}, key, [algorithm])


def oidc(**settings):
    return "[oidc]\n" + "".join(f'{name} = "{value}"\n' for name, value in {"issuer": ISSUER, "audience": "cnosdb", **settings}.items())


class Oidc(LoginTest):
    def serve_with_issuer(self, authority, *keys):
        service = TokenService(self.stack, authority)
        service.pages["/keys"] = key_set(*keys)
        self.serve(oidc(jwks_url=f"{service.url}/keys", ca_file=self.authority.file))
        self.add_user("ada")
        return service

    def test_only_valid_tokens_of_the_issuer_are_accepted(self):
        key, rsa, account = new_key("a"), jwk.RSAKey.generate_key(2048, {"kid": "b"}), "system:serviceaccount:plant:agent"
        self.serve_with_issuer(self.authority, key, rsa)
        self.add_user(account)
        self.assert_accepted("ada", signed(key, groups=["a group"] * 1_000))
        self.assert_accepted(account, signed(rsa, sub=account, aud=["other", "cnosdb"]))
        unsigned = base64.urlsafe_b64encode(b'{"alg": "none"}').decode() + "." + signed(key).split(".")[1] + "."
        for token, reason in [
            (signed(key, exp=int(time.time()) - 1), "expired"),
            (signed(key, exp=None), "no claim"),
            (signed(key, nbf=int(time.time()) + 500), "not valid yet"),
            (signed(key, aud="other"), "oidc.audience"),
            (signed(key, aud=None), "oidc.audience"),
            (signed(key, iss=ISSUER + "/"), "oidc.issuer"),
            (signed(key, sub="root"), "no user"),
            (signed(key, sub="nobody"), "no user"),
            (signed(key, sub=None), "no string"),
            (signed(new_key("a")), "signature"),
            (signed(jwk.OctKey.generate_key(256, {"kid": "b"})), "signature"),
            (unsigned, "signature"),
        ]:
            self.assert_refused("ada", token, reason)
        self.assertIn("does not belong", self.by_pg(account, signed(key)))

    def test_a_key_decides_its_algorithm_and_a_setting_the_claim_of_the_audience(self):
        rsa, file = jwk.RSAKey.generate_key(2048).as_pem(private=True), self.folder / "keys.json"
        keys = [jwk.RSAKey.import_key(rsa, {"kid": name, "alg": name}) for name in ("RS384", "RS512", "PS256", "PS384", "PS512")]
        keys += [jwk.ECKey.generate_key("P-384", {"kid": "e", "alg": "ES384"}), jwk.OKPKey.generate_key("Ed25519", {"kid": "o", "alg": "EdDSA"})]
        unnamed = jwk.RSAKey.import_key(rsa, {"kid": "unnamed"})
        file.write_text(key_set(*keys, unnamed))
        self.serve(oidc(jwks_file=file, audience_claim="client_id"))
        self.add_user("ada")
        for key in keys:
            self.assert_accepted("ada", signed(key, aud=None, client_id="cnosdb"))
        self.assert_refused("ada", signed(unnamed, "PS256", client_id="cnosdb"), "signature")
        self.assert_refused("ada", signed(unnamed), "client_id")

    def test_a_new_key_is_fetched_at_once_but_unknown_keys_do_not_flood_the_issuer(self):
        old, new = new_key("old"), new_key("new")
        service = self.serve_with_issuer(self.authority, old)
        self.assert_accepted("ada", signed(old))
        service.pages["/keys"] = key_set(new)
        self.assert_accepted("ada", signed(new))
        self.assert_refused("ada", signed(old), "signature")
        self.assertEqual(len(service.requests), 2)

    def test_keys_from_an_untrusted_server_are_not_used(self):
        key = new_key("a")
        self.serve_with_issuer(Authority(self.folder, "other"), key)
        self.assertRegex(self.by_http(signed(key)), "^503 .*unavailable")
        self.assertRegex(self.node.log(), "oidc.jwks_url.*certificate")

    def test_a_file_that_breaks_keeps_its_keys_and_an_email_must_be_verified(self):
        key, file = new_key("a"), self.folder / "keys.json"
        file.write_text(key_set(key))
        self.serve(oidc(jwks_file=file, user_claim="email"))
        self.add_user("ada@plant.test")
        file.write_text("{")
        self.assert_accepted("ada@plant.test", signed(key, email="ada@plant.test"))
        self.assertIn("were not renewed", self.node.log())
        self.assert_refused("ada@plant.test", signed(key, email="ada@plant.test", email_verified=False), "not verified")

    def test_a_wrong_setting_stops_the_start_with_its_name(self):
        url, empty = TokenService(self.stack, self.authority).url, self.folder / "empty"
        empty.write_text(key_set())
        for settings, message in [
            (oidc(), "exactly one of oidc.jwks_file"),
            (oidc(audience="", jwks_url=url), "oidc.audience"),
            (oidc(jwks_url=url.replace("https", "ftp")), "oidc.jwks_url"),
            (oidc(jwks_url=url, ca_file=empty), "oidc.ca_file"),
            (oidc(jwks_file=empty), "no key for RS256"),
            (oidc(jwks_file=self.authority.file), "jwks_uri"),
            (f'{self.tls}client_ca_file = "{empty}"', "security.client_ca_file"),
            (f'[security]\nclient_ca_file = "{empty}"', "needs TLS"),
        ]:
            self.assertIn(message, Server(self.stack, settings).refusal_to_start())


class Certificates(LoginTest):
    def lets_in(self, file):
        """Returns whether each port takes a certificate for the user ada."""
        return [self.by_pg("ada", sslcert=file, sslkey=file) == "ada", self.by_http(cert=file, auth=("ada", "")) == "ada"]

    def by_cli(self, *options):
        login = ["-h", "127.0.0.1", "-p", str(self.node.ports["pg"]), "-U", "ada", "--sslmode", "require"]
        return subprocess.run([f"{sys.argv[1]}-cli", *login, *options, "-c", "SELECT 1"], input="", capture_output=True, text=True, check=False)

    def test_only_a_valid_certificate_in_the_users_name_is_accepted(self):
        clients, other = Authority(self.folder, "clients"), Authority(self.folder, "other")
        self.serve(f'client_ca_file = "{clients.file}"')
        self.add_user("ada", "login = 'certificate', password = 'secret'")
        self.add_user("bob", "password = 'secret'")
        good, foreign, of_bob = clients.issue("ada"), other.issue("ada"), clients.issue("bob")
        self.assertEqual(self.lets_in(good), [True, True])
        self.assertEqual(self.by_http(cert=good), "ada")
        self.assertEqual(self.by_cli("--sslcert", good).returncode, 0)
        self.assertNotEqual(self.by_cli("--sslcert", of_bob).returncode, 0)
        self.assertIn("no certificate for the key", self.by_cli("--sslcert", good, "--sslkey", of_bob).stderr)
        self.assertRegex(self.by_http(cert=good, headers={"Origin": "https://other.test"}), "^403")
        for wrong in None, foreign, of_bob, clients.issue("ada", days=-1), clients.issue("ada", "bob"), clients.issue():
            self.assertEqual(self.lets_in(wrong), [False, False])
        for answer in self.by_http(auth=("ada", "secret")), self.by_http(self.create_token("a FOR ada")), self.by_http(cert=of_bob, auth=("bob", "")):
            self.assertRegex(answer, "^401")
        self.assertEqual(self.by_pg("bob", "secret", channel_binding="require"), "bob")
        clients.file.write_bytes(clients.file.read_bytes() + other.file.read_bytes() + clients.revocation_list(good))
        self.node.process.send_signal(signal.SIGHUP)
        until(lambda: "the new certificate is in use" in self.node.log())
        self.assertEqual([self.lets_in(one) for one in (good, foreign, clients.issue("ada"))], [[False] * 2, [True] * 2, [True] * 2])


class CloudIdentity(LoginTest):
    def test_a_named_store_trades_the_newest_token_file_for_credentials(self):
        service, file = TokenService(self.stack, self.authority), self.folder / "token"
        role = "<AccessKeyId>traded</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>"
        role = f"<Credentials>{role}<Expiration>2100-01-01T00:00:00Z</Expiration></Credentials>"
        service.pages["/sts"] = f"<Response><AssumeRoleWithWebIdentityResult>{role}</AssumeRoleWithWebIdentityResult></Response>"
        service.pages["/tenant/oauth2/v2.0/token"] = json.dumps({"access_token": "traded", "expires_in": 3600})
        machine = f'endpoint_url = "{service.url}", credentials = "machine"'
        stores = f"""[stores]
            s3 = {{ url = "s3://bucket/a", connection = {{ {machine} }} }}
            azure = {{ url = "azblob://bucket/a", connection = {{ account = "account", {machine} }} }}"""
        # Every provider's address is the service, and so is the proxy for all other hosts.
        environment = dict.fromkeys(["AWS_METADATA_ENDPOINT", "AZURE_AUTHORITY_HOST", "IDENTITY_ENDPOINT", "HTTP_PROXY", "HTTPS_PROXY"], service.url)
        environment.update(NO_PROXY="127.0.0.1", SSL_CERT_FILE=self.authority.file, HOME=self.folder)
        environment.update(AWS_ENDPOINT_URL_STS=f"{service.url}/sts", AWS_WEB_IDENTITY_TOKEN_FILE=file, AWS_ROLE_ARN="role")
        environment.update(AZURE_FEDERATED_TOKEN_FILE=file, AZURE_CLIENT_ID="client", AZURE_TENANT_ID="tenant")
        self.serve(stores, **environment)
        for store, proof in ("s3", "Credential=traded/"), ("azure", "Bearer traded"):
            for token in "first-identity", "second-identity":
                file.write_text(token)
                service.requests.clear()
                self.assert_fails(self.db, f"SHOW BACKUPS FROM '{store}'", "42501")
                self.assertIn(token, service.requests[0])
                self.assertIn(proof, service.requests[-1])
        service.pages.clear()
        for store in "s3", "azure":
            with self.assertRaises(psycopg.Error) as raised:
                self.db.execute(f"SHOW BACKUPS FROM '{store}'")
            self.assertNotIn(token, str(raised.exception) + self.node.log())


for variable in list(os.environ):
    if variable.upper().endswith("_PROXY") or variable.startswith(("AWS_", "AZURE_", "GOOGLE_", "GCE_")):
        del os.environ[variable]
lifecycle.BINARY = sys.argv[1]
main()
