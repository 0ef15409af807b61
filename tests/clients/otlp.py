"""OpenTelemetry's Python SDK over HTTP and gRPC, and requests that no SDK makes.

    otlp.py CNOSDB_BINARY [CLASS]…
"""

import concurrent.futures
import gzip
import itertools
import math
import subprocess
import time

import grpc
import grpc_kit
import prometheus_client
from google.protobuf.json_format import ParseDict
from google.rpc.status_pb2 import Status
from opentelemetry.exporter.otlp.proto.grpc import log_exporter as grpc_logs
from opentelemetry.exporter.otlp.proto.grpc import metric_exporter as grpc_metrics
from opentelemetry.exporter.otlp.proto.grpc import trace_exporter as grpc_traces
from opentelemetry.exporter.otlp.proto.http import Compression
from opentelemetry.exporter.otlp.proto.http import log_exporter as http_logs
from opentelemetry.exporter.otlp.proto.http import metric_exporter as http_metrics
from opentelemetry.exporter.otlp.proto.http import trace_exporter as http_traces
from opentelemetry.exporter.prometheus import PrometheusMetricReader
from opentelemetry.logs import LogRecord, SeverityNumber
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.metrics import MeterProvider, view
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.trace import Link, SpanKind, StatusCode
from remote import field

EXPORTERS = {
    "metrics": (http_metrics.OTLPMetricExporter, grpc_metrics.OTLPMetricExporter),
    "logs": (http_logs.OTLPLogExporter, grpc_logs.OTLPLogExporter),
    "traces": (http_traces.OTLPSpanExporter, grpc_traces.OTLPSpanExporter),
}
WAYS = ["http", "http-gzip", "grpc", "grpc-gzip"]
EXPORT = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
PROTOBUF = {"content-type": "application/x-protobuf"}
NOW = (int(time.time()) - 10) * 10**9
OLD = NOW - 100 * 86_400 * 10**9
IDS = {"traceId": "0A" * 16, "spanId": "0b" * 8}


def resource(way):
    return Resource({"service.namespace": "shop", "service.name": way, "service.instance.id": "a", "host.name": "h"})


def attributes(pairs):
    return [{"key": key, "value": value if isinstance(value, dict) else {"stringValue": value}} for key, value in pairs.items()]


def metrics(*all_metrics, of=None):
    return {"resourceMetrics": [{"resource": {"attributes": attributes(of or {})}, "scopeMetrics": [{"metrics": list(all_metrics)}]}]}


def metric(name, kind, *points, unit="", **more):
    return {"name": name, "unit": unit, kind: {"dataPoints": [{"timeUnixNano": str(NOW), **point} for point in points], **more}}


def logs(*records, of=None):
    return {"resourceLogs": [{"resource": {"attributes": attributes(of or {})}, "scopeLogs": [{"logRecords": records}]}]}


def spans(*all_spans):
    return {"resourceSpans": [{"scopeSpans": [{"spans": all_spans}]}]}


class OtlpTest(grpc_kit.ServerTest):
    def send(self, path, body, status=200, **headers):
        answer = self.request("POST", path, headers, json=body)
        self.assertEqual(answer.status_code, status, answer.text)
        return answer.json()

    def promql(self, query):
        result = self.request("GET", "/api/v1/query", params={"db": self.database, "query": query}).json()["data"]["result"]
        return [(series["metric"], float(series["value"][1])) for series in result]


class Sdk(OtlpTest):
    def exporter(self, signal, way):
        (by_http, by_grpc), options = EXPORTERS[signal], {"headers": self.headers, "timeout": 120}
        if way.startswith("http"):
            compression = Compression.Gzip if "gzip" in way else None
            authority = self.authority and str(self.authority)
            return by_http(f"{self.url()}/v1/{signal}", certificate_file=authority, compression=compression, **options)
        credentials = self.authority and grpc.ssl_channel_credentials(self.authority.read_bytes())
        return by_grpc(self.url(), credentials=credentials, compression=grpc.Compression.Gzip if "gzip" in way else None, **options)

    def reader(self, way):
        return PeriodicExportingMetricReader(self.exporter("metrics", way), math.inf, 120_000)

    def test_names_and_values_are_those_of_the_prometheus_exporter(self):
        def key(name, labels):
            own = {label: float(value) if label == "le" else value for label, value in labels.items() if value}
            return name, frozenset(pair for pair in own.items() if pair[0] not in ("job", "instance") and "service_" not in pair[0])

        for way in WAYS:
            provider = MeterProvider([self.reader(way), PrometheusMetricReader()], resource(way))
            meter = provider.get_meter("web", "1.2")
            meter.create_counter("http.requests", "{request}", "Served.").add(3, {"http.route": "/ü", "code": 200, "ok": True})
            provider.get_meter("other").create_counter("cache.hits").add(4)
            meter.create_counter("sent_bytes_total", "By").add(2**40)
            meter.create_up_down_counter("queue.length", "1").add(-2, {"value": "v", "time": "t"})
            for unit in ["Cel", "m/s", "%", "{packet}/s", "MiBy", "apples"]:
                meter.create_gauge(f"level-{len(unit)}..now", unit).set(0.1, {"share": 0.25})
            durations = meter.create_histogram("http.server.duration", "ms")
            for value in [0, 3, 5, 70.5, 1e6]:
                durations.record(value, {"http.route": "/"})
            provider.force_flush(120_000)
            families = [one for one in prometheus_client.REGISTRY.collect() if not one.name.startswith(("python_", "process_"))]
            wanted = {key(sample.name, sample.labels): sample.value for family in families for sample in family.samples}
            found = {key(labels.pop("__name__"), labels): value for labels, value in self.promql(f'{{job="shop/{way}",instance="a"}}')}
            provider.shutdown()
            self.assertEqual(set(found.items()), set(wanted.items()))
            self.assertEqual(len(found), 29)
        described = self.request("GET", f"/api/v1/metadata?db={self.database}").json()["data"]
        self.assertEqual(described["http_requests_total"], [{"type": "counter", "help": "Served.", "unit": ""}])

    def test_an_exponential_histogram_becomes_a_native_one(self):
        views = [view.View(instrument_name="wait", aggregation=view.ExponentialBucketHistogramAggregation())]
        provider = MeterProvider([self.reader("grpc")], resource("grpc"), views=views)
        waits = provider.get_meter("web").create_histogram("wait", "s")
        for value in [0, 1.5, 3, 3, 4, 100]:
            waits.record(value)
        provider.force_flush(120_000)
        provider.shutdown()
        calls = ["histogram_count(", "histogram_sum(", "histogram_fraction(2, 4, "]
        self.assertEqual([self.promql(f"{call}wait_seconds)")[0][1] for call in calls], [6, 111.5, 0.5])

    def test_a_thousand_log_lines_of_one_instant_are_a_thousand_rows(self):
        for way in WAYS:
            provider = LoggerProvider(resource(way))
            provider.add_log_record_processor(BatchLogRecordProcessor(self.exporter("logs", way)))
            logger = provider.get_logger("app")
            for _ in range(1_000):
                logger.emit(LogRecord(timestamp=NOW, severity_number=SeverityNumber.WARN2, body="same", attributes={"n": [1, 2]}))
            provider.force_flush(120_000)
            provider.shutdown()
        columns = "service_name, time::bigint, severity_text, body, attributes, resource->>'host.name', scope_name, trace_id"
        found = self.rows(f"SELECT {columns}, count(*) FROM otel_logs GROUP BY {columns}")
        self.assertCountEqual(found, [(way, NOW, "WARN", "same", {"n": [1, 2]}, "h", "app", None, 1_000) for way in WAYS])

    def test_a_trace_is_found_by_its_index_and_joins_its_logs(self):
        for way in WAYS:
            provider = TracerProvider(resource=resource(way))
            provider.add_span_processor(BatchSpanProcessor(self.exporter("traces", way)))
            tracer = provider.get_tracer("app")
            with tracer.start_as_current_span("GET /", kind=SpanKind.SERVER) as root:
                child = tracer.start_span("query", start_time=NOW, attributes={"rows": 7}, links=[Link(root.context)])
                child.add_event("retry", {"why": "busy"})
                child.set_status(StatusCode.ERROR, "lost")
                child.end(NOW + 1_234)
            provider.force_flush(120_000)
            provider.shutdown()
            trace, parent = f"{root.context.trace_id:032x}", f"{root.context.span_id:016x}"
            columns = "name, kind, duration_ns, status_code, status_message, attributes, (events->0->'attributes')::jsonb, links->0->>'span_id'"
            query = f"SELECT {columns} FROM otel_traces WHERE trace_id = '{trace}' AND parent_span_id = '{parent}'"
            self.assertEqual(self.rows(query), [("query", "internal", 1_234, "error", "lost", {"rows": 7}, {"why": "busy"}, parent)])
        self.assertIn("index=trace_id", str(self.rows(f"EXPLAIN {query}")))
        self.send("/v1/logs", logs({"traceId": trace, "spanId": parent}))
        self.assertEqual(self.rows("SELECT name, kind FROM otel_logs JOIN otel_traces USING (trace_id, span_id)"), [("GET /", "server")])

    def test_senders_that_may_only_write_create_the_table_together(self):
        self.headers |= self.add_user("WRITE")
        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            self.assertEqual(list(pool.map(lambda _: self.send("/v1/logs", logs({})), range(6))), [{}] * 6)
        self.assertEqual(self.rows("SELECT count(*) FROM otel_logs"), [(6,)])

    def test_grpc_has_its_status_in_either_version_of_http(self):
        for version in ["--http1.1", "--http2-prior-knowledge"]:
            command = ["curl", "-sS", "-D-", version, "-HTE: trailers", "-HContent-Type: application/grpc", "--data-binary", "@-"]
            command += ["--cacert", self.authority] if self.authority else []
            said = subprocess.run([*command, self.url() + EXPORT], input=bytes(5), capture_output=True, check=False)
            self.assertIn(b"grpc-status: 0", said.stdout, said.stderr)


class SdkOnThreeNodesWithTls(Sdk):
    is_cluster = True


class Requests(OtlpTest):
    def code(self, body=b"", channel=None, compression=None, **headers):
        """Returns the status of a call of gRPC."""
        try:
            (channel or self.channel()).unary_unary(EXPORT)(body, metadata=list(headers.items()), compression=compression)
        except grpc.RpcError as error:
            return error.code().name
        return "OK"

    def test_points_that_cannot_be_stored_are_counted_and_the_others_kept(self):
        self.db.execute(f"ALTER DATABASE {self.database} SET TTL '30d'")
        self.db.execute("CREATE TABLE taken (value STRING, TAGS(a))")
        buckets, old = {"count": 3, "sum": 1, "bucketCounts": [1, 2], "explicitBounds": [1]}, {"timeUnixNano": OLD}
        body = metrics(
            metric("g", "gauge", {"asInt": 1}, {"asInt": 2} | old, {}, {"asInt": 3, "timeUnixNano": 2**63}),
            metric("h", "histogram", buckets, buckets | old, buckets | {"bucketCounts": [3]}),
            metric("e", "exponentialHistogram", {"scale": -9}, old),
            metric("taken", "gauge", {"asInt": 1}),
            metric("", "gauge", {"asInt": 1}),
        )
        self.assertEqual(self.send("/v1/metrics", body)["partialSuccess"]["rejectedDataPoints"], "9")
        message = ParseDict(body, metrics_service_pb2.ExportMetricsServiceRequest()).SerializeToString()
        by_grpc = self.channel().unary_unary(EXPORT)(message, metadata=list(self.headers.items()))
        for answer in by_grpc, self.request("POST", "/v1/metrics", PROTOBUF, data=message).content:
            self.assertEqual(metrics_service_pb2.ExportMetricsServiceResponse.FromString(answer).partial_success.rejected_data_points, 9)
        self.assertCountEqual(self.rows("SELECT le, value FROM h_bucket UNION ALL SELECT '', value FROM g"), [("1", 1), ("+Inf", 3), ("", 1)])
        sent = spans(IDS | {"startTimeUnixNano": NOW}, IDS | {"startTimeUnixNano": OLD}, IDS, IDS | {"startTimeUnixNano": NOW, "traceId": "xy"})
        self.assertEqual(self.send("/v1/traces", sent)["partialSuccess"]["rejectedSpans"], "3")
        self.assertEqual(self.send("/v1/logs", logs({}, old))["partialSuccess"]["rejectedLogRecords"], "1")
        self.assertEqual(self.rows("SELECT count(*) FROM otel_traces, otel_logs"), [(1,)])

    def test_deltas_summaries_and_markers_are_stored_as_prometheus_stores_them(self):
        deltas = {"asInt": "2"}, {"asInt": 4}, {"asInt": 3, "timeUnixNano": NOW + 1}
        body = metrics(
            metric("jobs", "sum", *deltas, isMonotonic=True, aggregationTemporality="AGGREGATION_TEMPORALITY_DELTA"),
            metric("gc", "summary", {"count": 2, "sum": 3, "quantileValues": [{"quantile": 0.5, "value": "Infinity"}]}),
            metric("gone", "gauge", {"asInt": 1}, {"flags": 1, "timeUnixNano": NOW + 10**9}),
            metric("5xx.share", "gauge", {"asDouble": "NaN"}, unit="1"),
        )
        self.assertEqual(self.send("/api/v1/otlp/v1/metrics", body), {})
        self.assertEqual(self.rows("SELECT sum(value) FROM jobs"), [(9,)])
        self.assertEqual(self.promql("gc") + self.promql("gc_sum / gc_count"), [({"__name__": "gc", "quantile": "0.5"}, math.inf), ({}, 1.5)])
        self.assertEqual((self.promql("gone"), self.promql("count_over_time(gone[1h])")), ([], [({}, 1)]))
        self.assertEqual(self.rows("SELECT value::text FROM _5xx_share_ratio"), [("NaN",)])

    def test_no_attribute_is_lost_to_another_label(self):
        point = {"asInt": 1, "attributes": attributes({"a_b": "2", "a.b": "1", "job": "own", "9": "x", "温度": "t", "__name__": "n", "zone": "near"})}
        of = {"service.name": "s", "zone": "far", "host.name": "h", "os": "linux", "process.command_line": "€" * 9_000}
        self.send("/v1/metrics?promote=zone,host.name", metrics(metric("m", "gauge", point), of=of))
        labels = {"a_b": "1;2", "job": "s", "exported_job": "own", "key_9": "x", "温度": "t", "key__name__": "n", "zone": "near", "host_name": "h"}
        self.assertEqual(self.promql("m * on (job) group_left (os) target_info"), [(labels | {"os": "linux"}, 1)])

    def test_resources_whose_points_would_replace_each_other_are_told_apart_or_counted(self):
        def send(name, key, count, option=""):
            each = [metrics(metric(name, "gauge", {"asInt": n}), of={key: f"p{n}", "os": "linux"}) for n in range(count)]
            answer = self.send(f"/v1/metrics?{option}", {"resourceMetrics": [one["resourceMetrics"][0] for one in each]})
            return answer.get("partialSuccess", {}).get("rejectedDataPoints"), [labels for labels, _ in self.promql(f"{name} + 0")]

        pods = [{"k8s_pod_name": f"p{n}"} for n in range(3)]
        self.assertEqual(send("pods", "k8s.pod.name", 3), (None, pods))
        self.assertEqual(send("promoted", "k8s.pod.name", 3, "promote=k8s.pod.name"), (None, pods))
        self.assertEqual(send("alone", "k8s.pod.name", 1), (None, pods[:1]))
        self.assertEqual(send("chosen", "k8s.pod.name", 1, "promote=os"), (None, [{"os": "linux"}]))
        self.assertEqual(send("racks", "rack", 3), ("2", [{}]))
        pairs = [("host.name", "h"), ("os", "linux")]
        twice = [metrics(metric("same", "gauge", {"asInt": 1}), of=dict(order))["resourceMetrics"][0] for order in (pairs, pairs[::-1])]
        self.assertEqual(self.send("/v1/metrics", {"resourceMetrics": twice}), {})

    def test_two_hosts_of_one_service_keep_their_points_across_requests(self):
        for value, host in enumerate("ab"):
            self.send("/v1/metrics", metrics(metric("load", "gauge", {"asInt": value}), of={"service.name": "api", "host.name": host}))
        self.assertEqual(self.rows("SELECT host_name, value FROM load ORDER BY 1"), [("a", 0), ("b", 1)])

    def test_each_kind_of_value_reaches_jsonb(self):
        inner = {"kvlistValue": {"values": attributes({"a": {"arrayValue": {"values": [{"boolValue": True}, {}]}}})}}
        values = {"nul\0": '"\0', "n": {"intValue": str(2**63 - 1)}, "d": {"doubleValue": "-Infinity"}, "b": {"bytesValue": "_w"}, "o": inner}
        self.send("/v1/logs", logs({"observed_time_unix_nano": NOW, "body": inner, "attributes": attributes(values), "new": 1, "flags": None} | IDS))
        stored = {"nul\ufffd": '"\ufffd', "n": 2**63 - 1, "d": "-Infinity", "b": "/w==", "o": {"a": [True, None]}}
        self.assertEqual(self.rows("SELECT time::bigint, body, attributes, trace_id FROM otel_logs"), [(NOW, '{"a":[true,null]}', stored, "0a" * 16)])

    def test_a_string_that_is_not_unicode_costs_no_record(self):
        record = field(5, field(1, b"caf\xe9")) + field(9, b"\xe9" * 16) + field(6, field(1, b"k\xff") + field(2, field(3, 1)))
        self.request("POST", "/v1/logs", PROTOBUF, data=field(1, field(2, field(2, record)))).raise_for_status()
        self.send("/v1/logs", logs({"body": {"stringValue": "\U0001f600 \\ud83d \ud83d"}}))
        wanted = [("caf?", "e9" * 16, {"k?": 1}), ("\U0001f600 \\ud83d \ufffd", None, {})]
        self.assertCountEqual(self.rows("SELECT body, trace_id, attributes FROM otel_logs"), wanted)

    def test_a_table_with_a_key_is_refused_and_another_can_be_named(self):
        self.db.execute("CREATE TABLE otel_traces (name STRING, TAGS(service_name))")
        sent = spans(IDS | {"startTimeUnixNano": NOW})
        self.assertIn("42809", self.send("/v1/traces", sent, 422)["message"])
        self.send("/api/v1/traces", sent, table='my "spans"')
        self.assertEqual(self.rows('SELECT count(*) FROM "my ""spans"""'), [(1,)])

    def test_an_error_is_a_status_in_the_encoding_of_the_request(self):
        answer = self.request("POST", "/v1/logs", PROTOBUF, data=b"\x0a\x05x")
        self.assertEqual((answer.status_code, Status.FromString(answer.content).code), (400, 3))
        self.assertIn("logRecords: flags", self.send("/v1/logs", logs({"flags": "xy"}), 400)["message"])
        self.assertIn("resourceSpans is missing", self.send("/v1/traces", logs({}), 400)["message"])
        self.assertEqual(self.send("/v1/logs", logs({}), 404, database="none")["code"], 5)
        reader = self.add_user("READ")
        self.send("/v1/logs", logs({}), 403, **reader)
        self.db.execute(f"ALTER DATABASE {self.database} SET TTL '30d'")
        self.send("/v1/metrics", metrics(metric("m", "gauge", {"asInt": 1}, {"asInt": 1, "timeUnixNano": OLD})), 403, **reader)
        self.assertEqual(self.request("POST", "/v1/logs", data="x").status_code, 415)

    def test_grpc_has_the_logins_and_checks_of_origin_of_http(self):
        self.assertEqual(self.code(), "OK")
        self.assertEqual(self.code(origin="http://127.0.0.1:3000"), "OK")
        self.assertEqual(self.code(origin="https://other.test"), "PERMISSION_DENIED")
        self.assertEqual(self.code(channel=self.channel(default_authority="other.test")), "PERMISSION_DENIED")
        self.assertEqual(self.code(channel=self.channel(default_authority="other.test"), **self.headers), "OK")
        self.assertEqual(self.code(authorization="Bearer nobody:wrong"), "UNAUTHENTICATED")

    def test_a_sender_over_its_rate_is_told_to_repeat(self):
        self.db.execute("CREATE TENANT slow")
        self.db.execute("ALTER TENANT slow SET http_writes remote_max = 1 remote_refill = 1 remote_interval = 3600000")
        self.assertIn("UNAVAILABLE", (self.code(tenant="slow") for _ in range(5)))
        self.send("/v1/logs", {}, 429, tenant="slow", authorization="Bearer root:")

    def test_a_message_beyond_the_limits_is_refused_before_it_is_unpacked(self):
        self.assertEqual(self.code(field(15, bytes(5 << 20)), compression=grpc.Compression.Gzip), "OK")
        self.assertEqual(self.code(field(15, bytes(21 << 20))), "OK")
        self.assertEqual(self.code(field(15, bytes(21 << 20)), compression=grpc.Compression.Gzip), "RESOURCE_EXHAUSTED")
        self.assertEqual(self.code(b"\x0a\x00" * 1_000_000), "RESOURCE_EXHAUSTED")
        announced = self.request("POST", EXPORT, {"content-type": "application/grpc"}, data=b"\0\x7f\0\0\0")
        self.assertEqual(announced.headers["grpc-status"], "8")
        packed = self.request("POST", "/v1/logs", PROTOBUF | {"content-encoding": "gzip"}, data=gzip.compress(bytes(21 << 20)))
        self.assertEqual(packed.status_code, 413)
        self.send("/v1/logs", logs(*[{}] * 3_000, of={"large": "x" * 100_000}), 413)
        *_, deep = itertools.accumulate(range(200), lambda value, _: field(5, field(1, value)), initial=b"")
        self.assertEqual(self.request("POST", "/v1/logs", PROTOBUF, data=field(1, field(2, field(2, field(5, deep))))).status_code, 400)

    def test_a_node_stops_beside_an_open_channel_and_keeps_its_logs(self):
        channel, (node,) = self.channel(), self.nodes
        self.assertEqual(self.code(channel=channel), "OK")
        self.send("/v1/logs", logs({}, {}))
        node.process.terminate()
        node.ends_well()
        type(self).db = node.start().ready().connect()
        self.send("/v1/logs", logs({}))
        self.assertEqual(self.rows(f"SELECT count(*) FROM {self.database}.otel_logs"), [(3,)])


grpc_kit.main()
