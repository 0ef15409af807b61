"""dbt: seed, run, test and snapshot, each twice, with a changed seed the second time. See ../frameworks.py."""

import os
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import psycopg

url, folder = urlsplit(sys.argv[1]), Path(sys.argv[2])
FILES = {
    "dbt_project.yml": "{name: plant, profile: plant, flags: {send_anonymous_usage_stats: false}}",
    "profiles.yml": f"""plant: {{target: test, outputs: {{test: {{type: postgres, host: {url.hostname}, port: {url.port},
        user: {url.username}, password: '', dbname: {url.path[1:]}, schema: public, threads: 2}}}}}}""",
    "models/dear.sql": "select id, name from {{ ref('devices') }} where price > 10",
    "models/totals.sql": "{{ config(materialized='table') }} select site, count(*) as n from {{ ref('devices') }} group by site",
    "models/seen.sql": "{{ config(materialized='incremental', unique_key='id') }} select id, name, bought from {{ ref('devices') }}",
    "models/schema.yml": "{version: 2, models: [{name: seen, columns: [{name: id, data_tests: [unique, not_null]}]}]}",
    "snapshots/history.sql": """{% snapshot history %}
        {{ config(target_schema='public', unique_key='id', strategy='check', check_cols=['name']) }}
        select id, name from {{ ref('devices') }} {% endsnapshot %}""",
}
HEADER = "id,name,site,price,bought\n"
SEEDS = ["1,pump,north,12.5,2026-01-01\n2,fan,north,3,2026-01-02\n", "1,pump,north,12.5,2026-01-01\n2,vent,south,30,2026-01-02\n3,lamp,south,1,\n"]
QUERIES = ["TABLE devices", "TABLE dear", "TABLE totals", "TABLE seen", "SELECT id, name, dbt_valid_to IS NULL FROM history"]

for seed in SEEDS:
    for name, text in (FILES | {"seeds/devices.csv": HEADER + seed}).items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    for task in ["seed", "run", "test", "snapshot"]:
        command = [Path(sys.executable).with_name("dbt"), task]
        subprocess.run(command, cwd=folder, env=os.environ | {"DO_NOT_TRACK": "1"}, stdout=sys.stderr, check=True)
    with psycopg.connect(sys.argv[1]) as db:
        for query in QUERIES:
            print(sorted(db.execute(query).fetchall()))
