"""Tests of how a node forwards the metrics that clients push, including malformed ones."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import pytest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.metrics.v1.metrics_pb2 import ResourceMetrics

from quorumlog.host.worker import ThreadWorker
from quorumlog.node.kafka.client_metrics import Push
from quorumlog.node.tasks import background_task
from quorumlog.node.telemetry.client_metrics import UNPACKED_BYTES_MAX, ClientMetricsExport
from quorumlog.node.telemetry.collector import Collector
from quorumlog.wire.records.compression import Compression, compress

SOUND = ExportMetricsServiceRequest(resource_metrics=[ResourceMetrics()]).SerializeToString()
MANY_RESOURCES = b"\x0a\x00" * 1_000_000  # each would get the names of the client: 57 bytes became 30 MB in half a minute
BOMB = bytes(UNPACKED_BYTES_MAX + 1)


@pytest.mark.parametrize("hostile", [MANY_RESOURCES, BOMB, b"\xff" * 9, b""], ids=["resources", "bomb", "garbage", "nothing"])
def test_hostile_metrics_do_not_stop_the_others(
    hostile: bytes, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Malformed or oversized client metrics are logged once, and later valid metrics are still forwarded.

    The same holds if the export library raises an unexpected error.
    """
    passed: list[Any] = []

    async def run() -> None:
        loop, arrived = asyncio.get_running_loop(), asyncio.Event()

        def export(_self: object, request: Any) -> None:
            if not request.resource_metrics:
                raise RuntimeError("unforeseen")
            passed.append(request)
            loop.call_soon_threadsafe(arrived.set)

        monkeypatch.setattr(Collector, "export", export)
        of_clients = ClientMetricsExport("http://127.0.0.1:9", ThreadWorker("collector"), cluster_id="c")
        client = {"client_id": "x" * 30_000}
        for metrics in (hostile, hostile, SOUND):
            assert of_clients.take(Push(client, Compression.ZSTD, compress(Compression.ZSTD, metrics)))
        async with background_task(of_clients.run(), "metrics of clients"), asyncio.timeout(60):
            await arrived.wait()
        of_clients.close()

    asyncio.run(run())
    assert len(passed) == 1
    (line,) = caplog.messages
    assert line.startswith("metrics of the client 'xxx") and len(line) < 500


def test_the_collector_gets_the_headers_of_the_standard_variables() -> None:
    seen = []

    def export(request, context):
        seen.append((request, dict(context.invocation_metadata())["authorization"]))
        return b""

    server, method = grpc.server(ThreadPoolExecutor(1)), grpc.unary_unary_rpc_method_handler(export)
    service = "opentelemetry.proto.collector.metrics.v1.MetricsService"
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, {"Export": method})])
    url = f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    server.start()
    collector = Collector(
        url,
        {
            "OTEL_EXPORTER_OTLP_HEADERS": "Authorization=Bearer%20x",
            "OTEL_EXPORTER_OTLP_COMPRESSION": "gzip",
            "OTEL_EXPORTER_OTLP_TIMEOUT": "10s",
        },
    )
    try:
        collector.export(ExportMetricsServiceRequest.FromString(SOUND))
    finally:
        collector.close()
        server.stop(None)
    assert seen == [(SOUND, "Bearer x")]
