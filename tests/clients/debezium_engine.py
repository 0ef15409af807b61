"""Runs Debezium, and appends its events to a file: debezium_engine.py PROPERTIES_AS_JSON FILE"""

import json
import sys

from pydbzengine import BasePythonChangeHandler, DebeziumJsonEngine


class Handler(BasePythonChangeHandler):
    def handleJsonBatch(self, records):
        with open(sys.argv[2], "a") as events:
            events.write("".join(f"{record.value()}\n" for record in records if record.value()))


DebeziumJsonEngine(json.loads(sys.argv[1]), Handler(), jvm_opts=["-XX:TieredStopAtLevel=1"]).run()
