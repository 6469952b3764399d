"""Assembles, starts and stops the metrics and traces of a node."""

import asyncio
import logging
import os
import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from prometheus_client import REGISTRY, generate_latest

from quorumlog.host.worker import ThreadWorker

from ..config import ConfigError, NodeConfig
from ..tasks import Tasks
from .declared import METRICS
from .logs import add_epochs_to_logs
from .metrics import attributes_of, read_metrics
from .observed import Sources, observers, observers_of_durations
from .pseudonyms import with_pseudonyms
from .scraping import ScrapeCollector

if TYPE_CHECKING:
    from opentelemetry.sdk.resources import Resource

    from .client_metrics import ClientMetricsExport
    from .otlp import MetricsExport
    from .traces import Traces

logger = logging.getLogger(__name__)


class Telemetry:
    """A node's metrics page for Prometheus, and its exports of metrics and traces to an OpenTelemetry collector.

    The node's process owns it. A process has only one, because the Prometheus library keeps one registry.
    """

    def __init__(self, sources: Sources) -> None:
        """Register the node's metrics, and create the exporters if a collector is set.

        Raises ConfigError for traces without one.
        """
        self._sources = sources
        self._renderer = ThreadWorker("metrics")
        self._page = SharedPageBuilder(self._make_page)
        self._worker = ThreadWorker("collector")  # another one, because a collector may not answer for seconds
        self._export: MetricsExport | None = None
        self._client_export: ClientMetricsExport | None = None
        self._traces: Traces | None = None
        config = sources.services.config
        endpoint = collector_of(config, os.environ)
        observed = observers(sources)
        durations = observers_of_durations(sources)
        assert {*observed, *durations} == METRICS.keys(), {*observed, *durations} ^ METRICS.keys()
        self._read = partial(read_metrics, observed, durations)
        has_extra_attributes = "OTEL_RESOURCE_ATTRIBUTES" in os.environ
        hides_names = config.authenticates_clients and not config.http_users_file
        scrape = (lambda: with_pseudonyms(self._read(), sources.services.image)) if hides_names else self._read
        self._scraped = ScrapeCollector(
            scrape, _resource_of(config).attributes if has_extra_attributes else attributes_of(config)
        )
        REGISTRY.register(self._scraped)
        if endpoint:
            self._create_exporters(endpoint, config)

    def _create_exporters(self, endpoint: str, config: NodeConfig) -> None:
        """Create the exporters for a collector. They are imported here, so that a node without a collector never loads them."""
        from .client_metrics import ClientMetricsExport
        from .otlp import MetricsExport, metrics_data, span_provider
        from .traces import Traces

        self._client_export = ClientMetricsExport(endpoint, self._worker, cluster_id=config.cluster_id)
        resource = _resource_of(config)
        started_ns = time.time_ns()
        self._export = MetricsExport(
            endpoint, lambda: metrics_data(self._read(), resource, started_ns), self._worker, interval_s=config.otlp_interval_s
        )
        if config.trace_one_in:
            self._traces = Traces(
                span_provider(endpoint, resource),
                self._sources.services.replicas.effects,
                self._sources.services.clock,
                node_id=config.node_id,
                one_in=config.trace_one_in,
            )

    def start(self, tasks: Tasks) -> None:
        """Start the starvation monitor, the exports and the tracing. Call it before the first request."""
        replicas = self._sources.services.replicas
        add_epochs_to_logs(lambda tp: replicas.partitions[tp].leader_epoch if tp in replicas.partitions else None)
        tasks.spawn(self._sources.starvation.watch(), "starvation")
        if self._export is not None:
            tasks.spawn(self._export.run(self._measure), "metrics to a collector")
        if self._client_export is not None:
            tasks.spawn(self._client_export.run(), "metrics of clients to a collector")
            self._sources.services.client_metrics.forward = self._client_export.take
        if self._traces is not None:
            self._traces.start(self._sources.dispatcher)

    async def render(self) -> bytes:
        """Return the metrics in Prometheus' text format. With 4,000 partitions, this takes half a second."""
        return await self._page.get()

    async def _make_page(self) -> bytes:
        await self._measure()
        return await self._renderer.run(generate_latest)

    async def _measure(self) -> None:
        for feature in self._sources.features:
            try:
                await feature.measure()
            except Exception:  # the other metrics are still wanted
                logger.exception("the metrics of %r cannot be measured", feature.TITLE)
        await self._sources.findings.measure()

    async def close(self) -> None:
        """Send the last metrics and traces, and unregister from Prometheus. Call it after the node's tasks have ended."""
        closing = [self._export.close()] if self._export is not None else []
        if self._traces is not None:
            closing.append(self._traces.close(self._worker))
        await asyncio.gather(*closing)  # together, because each waits for the collector
        if self._client_export is not None:
            self._client_export.close()
        self._renderer.close()
        REGISTRY.unregister(self._scraped)


class SharedPageBuilder:
    """Builds one metrics page for all scrapes that wait for it. Scrapes would otherwise pile up if pages are slow to build."""

    def __init__(self, make: Callable[[], Awaitable[bytes]]) -> None:
        self._make = make
        self._lock = asyncio.Lock()
        self._begun = 0  # number of the last page that was begun
        self._made = 0  # number of `_page`
        self._page = b""

    async def get(self) -> bytes:
        """Return a page whose build began after this call. Callers that wait together share it."""
        last_begun = self._begun
        async with self._lock:
            if self._made <= last_begun:
                self._begun += 1
                self._page = await self._make()
                self._made = self._begun
            return self._page


def _resource_of(config: NodeConfig) -> "Resource":
    """Return this node's OpenTelemetry resource, including the attributes of OTEL_RESOURCE_ATTRIBUTES.

    The SDK is imported here, so that only a node that is configured for it loads it.
    """
    from opentelemetry.sdk.resources import Resource

    return Resource.create(attributes_of(config))


def collector_of(config: NodeConfig, environment: Mapping[str, str]) -> str:
    """Return the URL of the OpenTelemetry collector; empty if there is none. Raises ConfigError if traces need one."""
    endpoint = config.otlp_endpoint or environment.get("OTEL_EXPORTER_OTLP_ENDPOINT", "")
    if config.trace_one_in and not endpoint:
        raise ConfigError(f"trace_one_in is {config.trace_one_in}; traces need otlp_endpoint, the collector that receives them")
    return endpoint
