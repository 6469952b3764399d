"""Tests of exporting a node's metrics and traces to a collector by OTLP over gRPC."""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent import futures
from dataclasses import replace
from typing import Any

import grpc
import pytest
from confluent_kafka import Producer
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
    ExportMetricsServiceRequest,
    ExportMetricsServiceResponse,
)
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2_grpc import (
    MetricsServiceServicer,
    add_MetricsServiceServicer_to_server,
)
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceResponse
from opentelemetry.proto.collector.trace.v1.trace_service_pb2_grpc import (
    TraceServiceServicer,
    add_TraceServiceServicer_to_server,
)
from opentelemetry.proto.metrics.v1.metrics_pb2 import Metric
from opentelemetry.proto.trace.v1.trace_pb2 import Span
from opentelemetry.sdk.metrics.export import MetricsData
from opentelemetry.sdk.resources import Resource

from quorumlog.host.worker import ThreadWorker
from quorumlog.node.config import ConfigError, NodeConfig
from quorumlog.node.handlers.shared.config_resources import CLIENT_METRICS
from quorumlog.node.measures.durations import BOUNDS_S, Durations
from quorumlog.node.measures.metrics import Observation
from quorumlog.node.telemetry.declared import METRICS
from quorumlog.node.telemetry.metrics import read_metrics
from quorumlog.node.telemetry.otlp import LINE_INTERVAL_S, MetricsExport, Seldom, metrics_data
from quorumlog.node.telemetry.telemetry import collector_of
from quorumlog.testing import LocalCluster
from tests.cluster.raw import RawConnection, bugs_in, create, produce_values, to_leader
from tests.support.waiting import wait_until


class Collector(MetricsServiceServicer, TraceServiceServicer):
    """A fake OTLP collector that records the metrics and spans that it receives."""

    def __init__(self) -> None:
        self.received: list[ExportMetricsServiceRequest] = []
        self.spans: list[Span] = []

    @property
    def from_node(self) -> list[ExportMetricsServiceRequest]:
        return [request for request in self.received if not is_of_client(request)]

    @property
    def from_clients(self) -> list[ExportMetricsServiceRequest]:
        return [request for request in self.received if is_of_client(request)]

    def Export(self, request: Any, context: object) -> Any:  # noqa: N802
        if isinstance(request, ExportMetricsServiceRequest):
            self.received.append(request)
            return ExportMetricsServiceResponse()
        of_scopes = [of_scope for of_resource in request.resource_spans for of_scope in of_resource.scope_spans]
        self.spans += [span for of_scope in of_scopes for span in of_scope.spans]
        return ExportTraceServiceResponse()


def is_of_client(request: ExportMetricsServiceRequest) -> bool:
    return any(attribute.key == "client_id" for attribute in request.resource_metrics[0].resource.attributes)


@pytest.fixture
def collector() -> Iterator[tuple[Collector, str]]:
    """A running fake OTLP collector and its URL."""
    service, server = Collector(), grpc.server(futures.ThreadPoolExecutor(max_workers=4))
    add_MetricsServiceServicer_to_server(service, server)  # type: ignore[no-untyped-call]
    add_TraceServiceServicer_to_server(service, server)  # type: ignore[no-untyped-call]
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    yield service, f"http://127.0.0.1:{port}"
    server.stop(grace=None).wait(10)


@pytest.mark.process
def test_nodes_send_metrics_and_traces(collector: tuple[Collector, str], monkeypatch: pytest.MonkeyPatch) -> None:
    """A cluster exports its metrics, and traces a produce request until its batch is synced on all nodes.

    librdkafka pushes its own metrics, which the node passes on.
    """
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "100")
    service, endpoint = collector
    settings = {"otlp_endpoint": endpoint, "otlp_interval_s": 1, "trace_one_in": 1}
    with LocalCluster(nodes=3, settings=settings) as cluster:
        create(cluster, "orders")
        with to_leader(cluster, "orders") as leader:
            produce_values(leader, "orders", b"value")
        wait_until(lambda: len(service.spans) >= 5)
        wait_until(lambda: service.from_node)
        subscribe_to_clients(cluster)
        connect_until(cluster, lambda: service.from_clients)
        assert not bugs_in(cluster)

    names = {metric.name.removeprefix("quorumlog.") for metric in metrics_in(service.from_node[-1])}
    assert {"starved", "broker.fenced", "event_loop.lag"} <= names <= METRICS.keys()
    assert len({span.trace_id for span in service.spans}) == 1
    of_kind = defaultdict(list)
    for span in service.spans:
        of_kind[span.name].append({one.key: one.value.int_value for one in span.attributes})
    assert {name: len(spans) for name, spans in of_kind.items()} == {"produce": 1, "sync": 3, "commit": 1}
    assert sorted(attributes["quorumlog.node"] for attributes in of_kind["sync"]) == [1, 2, 3]

    (attributes,) = [of_resource.resource.attributes for of_resource in service.from_clients[0].resource_metrics]
    assert {"client_id": "shop-7", "service.name": "kafka-client"}.items() <= {
        one.key: one.value.string_value for one in attributes
    }.items()
    assert any(metric.name.startswith("org.apache.kafka.producer.") for metric in metrics_in(service.from_clients[0]))


def connect_until(cluster: LocalCluster, condition: Callable[[], object]) -> None:
    """Keep a client connected that only pushes its metrics, until the condition holds.

    The client must close before the cluster stops, because it tries a final push.
    """
    client = Producer({"bootstrap.servers": cluster.bootstrap_servers, "client.id": "shop-7"})
    wait_until(lambda: client.poll(0.1) or condition())


def subscribe_to_clients(cluster: LocalCluster) -> None:
    """Subscribe to all client metrics at the shortest interval, and wait until every node has the subscription.

    Clients request their subscription only once in five minutes.
    """
    wanted = {"metrics": "*", "interval.ms": "100"}
    configs = [{"name": name, "config_operation": 0, "value": value} for name, value in wanted.items()]
    resource = {"resource_type": CLIENT_METRICS, "resource_name": "all"}
    with RawConnection(cluster.nodes[0].kafka) as node:
        changed = node.ask("incremental_alter_configs", 1, resources=[resource | {"configs": configs}], validate_only=False)
        assert changed.responses[0].error_code == 0, changed.responses[0].error_message
    for broker in cluster.nodes:
        with RawConnection(broker.kafka) as node:
            wait_until(lambda node=node: node.ask("describe_configs", 4, resources=[resource]).results[0].configs)  # type: ignore[misc]


def metrics_in(request: ExportMetricsServiceRequest) -> list[Metric]:
    of_scopes = [of_scope for of_resource in request.resource_metrics for of_scope in of_resource.scope_metrics]
    return [metric for of_scope in of_scopes for metric in of_scope.metrics]


def metrics_of(partitions: int) -> MetricsData:
    """Build OTLP metrics data with one gauge value per partition and one histogram."""
    durations = Durations()
    durations.add(0.3)
    values = [Observation(index, {"partition": index}) for index in range(partitions)]
    observed = {"partition.high_watermark": lambda: values}
    return metrics_data(read_metrics(observed, {"flush.duration": lambda: [({}, durations)]}), Resource.get_empty(), started_ns=1)


def test_a_collector_receives_each_partition(collector: tuple[Collector, str]) -> None:
    """The collector receives a value for every partition, even if the values do not fit in one message."""
    service, endpoint = collector
    data = metrics_of(partitions=6000)

    async def run() -> None:
        export = MetricsExport(endpoint, lambda: data, ThreadWorker("collector"), interval_s=60)
        await export.close()

    asyncio.run(run())
    metrics = [metric for request in service.received for metric in metrics_in(request)]
    gauge = [point.as_int for metric in metrics for point in metric.gauge.data_points]
    assert sorted(gauge) == list(range(6000))
    (histogram,) = [point for metric in metrics for point in metric.histogram.data_points]
    assert (histogram.count, histogram.sum, list(histogram.explicit_bounds)) == (1, 0.3, list(BOUNDS_S))


def test_a_missing_collector_is_logged_once(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    """Repeated exports to an unreachable collector raise no error, and only the first failure is logged."""
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_METRICS_TIMEOUT", "0.2")
    caplog.set_level(logging.INFO, "quorumlog")

    async def run() -> None:
        export = MetricsExport("http://127.0.0.1:9", lambda: metrics_of(1), ThreadWorker("collector"), interval_s=60)
        await export.send()
        await export.send()
        await export.close()

    asyncio.run(run())
    reason, line = caplog.messages
    assert "UNAVAILABLE" in reason or "DEADLINE_EXCEEDED" in reason
    assert line.startswith("the collector http://127.0.0.1:9 takes no metrics")


def test_repeated_lines_of_a_library_are_left_out() -> None:
    """The log filter passes each kind of line once in ten minutes, even if other kinds come in between."""
    now = 0.0
    seldom = Seldom(lambda: now)
    lines = [
        ("failed to export %s to %s: %s", (kind, "collector", attempt)) for attempt in range(3) for kind in ("traces", "metrics")
    ]
    records = [logging.makeLogRecord({"msg": message, "args": arguments}) for message, arguments in lines]
    assert [seldom.filter(record) for record in records] == [True, True, False, False, False, False]
    now += LINE_INTERVAL_S
    assert seldom.filter(records[0])


def test_the_standard_variable_names_a_collector() -> None:
    """`otlp_endpoint` overrides OTEL_EXPORTER_OTLP_ENDPOINT, and tracing without either is a configuration error."""
    standard = {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://a:4317"}
    plain = NodeConfig(node_id=1, cluster_id="c", data_dir="d", voters="1@h:1")
    assert (collector_of(plain, {}), collector_of(plain, standard)) == ("", "http://a:4317")
    assert collector_of(replace(plain, otlp_endpoint="http://b:4317"), standard) == "http://b:4317"
    with pytest.raises(ConfigError, match="trace_one_in is 9; traces need otlp_endpoint"):
        collector_of(replace(plain, trace_one_in=9), {})
