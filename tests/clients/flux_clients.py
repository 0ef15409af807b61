#!/usr/bin/env python3
"""Installs pandas and InfluxData's JavaScript client, and reads Flux with them. `cargo xtask clients` runs this.

    flux_clients.py BINARY
"""

import os
import subprocess
import sys
from pathlib import Path

import servers
from matrix import ENVIRONMENT, npm, pip


def read_frames(url):
    import pandas
    from influxdb_client import InfluxDBClient
    from influxdb_client.client.write_api import SYNCHRONOUS

    times = pandas.to_datetime([1, 2, 3], unit="s", utc=True)
    frame = pandas.DataFrame({"room": ["a", "a", "b"], "t": [1.5, 2.5, 1e21], "n": [1, 2, 3], "on": [True, False, True]}, times)
    text = 'import "influxdata/influxdb/schema" from(bucket: "public") |> range(start: 0) |> schema.fieldsAsCols()'
    with InfluxDBClient(url, token="root:", org="any") as client:
        client.write_api(SYNCHRONOUS).write("public", record=frame, data_frame_measurement_name="air", data_frame_tag_columns=["room"])
        api = client.query_api()
        for found in api.query_data_frame(text), pandas.concat(api.query_data_frame_stream(text)):
            assert found.set_index("_time")[frame.columns].to_dict() == frame.to_dict(), found


if sys.argv[1] == "--frames":
    read_frames(sys.argv[2])
else:
    python = [pip("influxdb-client>=1.50,<2", "pandas<4"), __file__, "--frames"]
    node = [npm("@influxdata/influxdb-client@1", "@influxdata/influxdb-client-apis@1"), Path(__file__).with_name("flux_client.js")]
    with servers.cnosdb_http(sys.argv[1]) as address:
        for command in python, node:
            subprocess.run([*command, address], env=os.environ | ENVIRONMENT, check=True)
    print("ok")
