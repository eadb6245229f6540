"""OpenTelemetry's own message definitions read a node's exports."""

import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from confluent_kafka import Producer
from expectations import expect, wait
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2

klamm, bootstrap, port = sys.argv[1:4]
metrics, spans, resources = {}, [], []


class Collector(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        assert self.headers["Authorization"] == "Bearer secret"
        if self.path == "/v1/metrics":
            (sent,) = metrics_service_pb2.ExportMetricsServiceRequest.FromString(body).resource_metrics
            metrics.update((it.name, it) for it in sent.scope_metrics[0].metrics)
        else:
            (sent,) = trace_service_pb2.ExportTraceServiceRequest.FromString(body).resource_spans
            spans.extend(sent.scope_spans[0].spans)
        resources.append(attributes(sent.resource))
        # The export must go on after a failure.
        self.send_response(503 if len(resources) == 1 else 200)
        self.end_headers()


def attributes(message):
    return {it.key: it.value.string_value for it in message.attributes}


Thread(target=ThreadingHTTPServer(("127.0.0.1", int(port)), Collector).serve_forever, daemon=True).start()
variables = {
    "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{port}",
    "OTEL_EXPORTER_OTLP_HEADERS": "Authorization=Bearer%20secret",
    "OTEL_METRIC_EXPORT_INTERVAL": "200",
    "OTEL_TRACES_SAMPLER": "parentbased_always_on",
}
command = [klamm, "start", "--stop-with-stdin", "--config", sys.argv[7]]
node = subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
for line in node.stderr:
    if "is ready" in line:
        break

TRACE, PARENT = "ab" * 16, "cd" * 8
producer = Producer({"bootstrap.servers": bootstrap, "compression.type": "lz4"})
for trace, flags in (("11" * 16, "00"), (TRACE, "01")):
    producer.produce("orders", "x" * 1000, headers={"traceparent": f"00-{trace}-{PARENT}-{flags}"})
expect("records not delivered", producer.flush(60), 0)

wait("a span in the record's trace", lambda: any(it.parent_span_id for it in spans))
child = next(it for it in spans if it.parent_span_id)
expect("the span", (child.name, child.trace_id.hex(), child.parent_span_id.hex()), ("Produce", TRACE, PARENT))
expect("its topic", attributes(child)["messaging.destination.name"], "orders")
expect("its times", 0 < child.start_time_unix_nano < child.end_time_unix_nano, True)
expect("a trace of Metadata", "Metadata" in {it.name for it in spans}, True)

RECORDS = "kafka_server_brokertopicmetrics_messagesin_total"
wait("two records counted", lambda: RECORDS in metrics and metrics[RECORDS].sum.data_points[0].as_double == 2)
point = metrics["kafka_network_requestmetrics_totaltimems"].histogram.data_points[0]
expect("buckets", (sum(point.bucket_counts), len(point.bucket_counts) - 1), (point.count, len(point.explicit_bounds)))
expect("services", {it["service.name"] for it in resources}, {"klamm"})
node.communicate()
