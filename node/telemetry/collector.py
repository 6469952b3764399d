"""Sends ready-made OTLP requests to the collector. The SDK's exporter accepts only the SDK's own data.

It follows the standard variables OTEL_EXPORTER_OTLP_*, as the exporter does.
"""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlparse

import grpc
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2_grpc import MetricsServiceStub
from opentelemetry.util.re import parse_env_headers

TIMEOUT_S = 10.0
OPTIONS = [("grpc.max_reconnect_backoff_ms", 2000)]  # by default, pushes would fail for minutes after the collector is back
COMPRESSIONS = {"gzip": grpc.Compression.Gzip, "deflate": grpc.Compression.Deflate}


class Collector:
    """A gRPC connection for sending metrics to an OpenTelemetry collector. Its creator closes it."""

    def __init__(self, endpoint: str, environment: Mapping[str, str]) -> None:
        def setting(name: str) -> str:
            return environment.get(f"OTEL_EXPORTER_OTLP_METRICS_{name}") or environment.get(f"OTEL_EXPORTER_OTLP_{name}", "")

        url = urlparse(endpoint)
        compression = COMPRESSIONS.get(setting("COMPRESSION").strip().lower())
        is_plain = url.scheme != "https" and (
            setting("INSECURE").lower() == "true" if setting("INSECURE") else url.scheme == "http"
        )
        if is_plain:
            self._channel = grpc.insecure_channel(url.netloc or endpoint, OPTIONS, compression)
        else:
            # The exporter of the node's own metrics reports a missing file.
            paths = [Path(setting(name)) for name in ("CERTIFICATE", "CLIENT_KEY", "CLIENT_CERTIFICATE")]
            credentials = grpc.ssl_channel_credentials(*[path.read_bytes() if path.is_file() else None for path in paths])
            self._channel = grpc.secure_channel(url.netloc or endpoint, credentials, OPTIONS, compression)
        self._export = MetricsServiceStub(self._channel).Export  # type: ignore[no-untyped-call]  # generated without annotations
        self._headers = tuple(parse_env_headers(setting("HEADERS"), liberal=True).items())
        self._timeout_s = TIMEOUT_S
        with suppress(ValueError):  # the exporter of the node's own metrics reports it
            self._timeout_s = float(setting("TIMEOUT"))

    def export(self, request: ExportMetricsServiceRequest) -> None:
        """Send metrics to the collector, and block until it responds or the timeout ends. Raises grpc.RpcError."""
        self._export(request, metadata=self._headers, timeout=self._timeout_s, wait_for_ready=True)

    def close(self) -> None:
        self._channel.close()
