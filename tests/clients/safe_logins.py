"""With default settings, nobody gets in without a proof that is meant for this server, or into another's tenant.

safe_logins.py BINARY
"""

import sys
import time

import psycopg
import requests
from influxdb_client import InfluxDBClient
from influxdb_client.client.write_api import SYNCHRONOUS
from joserfc import jwt
from joserfc.jwk import RSAKey
from node import run_tests, started

SQL = "/api/v1/sql"


def refusal_of_login(node, **options):
    try:
        node.connect(**options).close()
    except psycopg.OperationalError as error:
        return str(error)
    return None


def test_users_without_a_password_are_trusted_only_while_root_has_none(binary):
    with started(binary) as node, node.connect() as root:
        root.execute("CREATE USER x WITH granted_admin = true")
        assert refusal_of_login(node, user="x") is None
        node.post(200, SQL, "SELECT 1", auth=("x", ""))
        root.execute("ALTER USER root PASSWORD 'secret'")
        assert "password" in refusal_of_login(node, user="x")
        node.post(401, SQL, "SELECT 1", auth=("x", ""))
        node.post(401, "/api/v1/login", '{"user": "x", "password": ""}', headers={"Content-Type": "application/json"})
        root.execute("ALTER USER x PASSWORD 'own'")
        assert refusal_of_login(node, user="x", password="own") is None


def test_a_request_through_a_local_proxy_needs_a_password(binary):
    with started(binary) as node:
        node.post(200, SQL, "CREATE USER ann WITH password = 'secret', granted_admin = true")
        for name in "X-Forwarded-For", "Forwarded", "X-Real-IP", "Via":
            headers = {name: "192.0.2.7"}
            assert "proxy" in node.post(401, SQL, "SELECT 1", headers=headers).text
            assert requests.get(f"{node.http}/api/v1/login", headers=headers).json() == {"user": None}
            node.post(200, SQL, "SELECT 1", headers=headers, auth=("ann", "secret"))
        node.post(401, "/write?db=public", "m v=1", headers=headers, auth=("root", "any"))
        assert requests.get(f"{node.http}/ping", headers=headers).ok


def test_a_signed_token_for_another_service_is_refused(binary):
    key = RSAKey.generate_key(2048)
    with started(binary) as node:
        node.post(200, SQL, f"CREATE USER robot WITH rsa_public_key = '{key.as_pem(private=False).decode()}', granted_admin = true")
        for status, claims in (200, {}), (401, {"aud": "billing"}), (401, {"aud": ["billing"]}):
            token = jwt.encode({"alg": "RS256"}, {"sub": "robot", "exp": int(time.time()) + 3600, **claims}, key)
            answer = node.post(status, SQL, "SELECT 1", headers={"Authorization": f"Bearer {token}"})
            assert status == 200 or "http.token_audience" in answer.text


def test_an_organization_is_a_tenant(binary):
    with started(binary) as node, node.connect() as root:
        for name in "acme", "rival":
            root.execute(f"CREATE TENANT {name}; CREATE USER {name}_owner WITH password = 'secret'")
            root.execute(f"ALTER TENANT {name} ADD USER {name}_owner AS owner")
        for number, token in enumerate(["root:", "acme_owner:secret"]):
            with InfluxDBClient(node.http, token=token, org="acme") as client:
                bucket = client.buckets_api().create_bucket(bucket_name=f"b{number}")
                client.write_api(SYNCHRONOUS).write(bucket.name, record="m v=1 1")
                [table] = client.query_api().query(f'from(bucket: "{bucket.name}") |> range(start: 0)')
                assert [record.get_value() for record in table.records] == [1]
                assert node.post(200, f"{SQL}?tenant=acme&db={bucket.name}", "SELECT v FROM m").text == "v\n1.0\n"
                assert client.buckets_api().find_bucket_by_id(bucket.id).name == bucket.name
        rival = {"Authorization": "Token rival_owner:secret"}
        assert not requests.post(f"{node.http}/api/v2/write?org=acme&bucket=public", "m v=1", headers=rival).ok
        for path in f"buckets/{bucket.id}", f"orgs?orgID={bucket.org_id}":
            assert "acme" not in requests.get(f"{node.http}/api/v2/{path}", headers=rival).text
        node.post(204, "/api/v2/write?org=unknown&bucket=b1", "m v=2", headers={"Authorization": "Token acme_owner:secret"})
        script = 'import "array" array.from(rows: [{_measurement: "m", _field: "v", _value: 1, _time: now()}]) |> to(bucket: "public", org: "acme")'
        assert "another tenant" in node.post(400, "/api/v2/query?org=cnosdb", script, headers={"Content-Type": "application/vnd.flux"}).text
        node.post(204, "/api/v2/write?org=unknown&bucket=public", "other v=1")
        assert root.execute("SELECT table_name FROM information_schema.tables WHERE table_schema IN ('public', 'b0', 'b1')").fetchall() == [("other",)]


if __name__ == "__main__":
    run_tests(globals(), sys.argv[1])
    print("ok")
