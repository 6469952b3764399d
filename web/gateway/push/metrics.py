"""The metrics of a gateway's deliveries, for Prometheus. Each subscription has the same few series, as long as it runs."""

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

ACCEPTED, NO_RESPONSE, UNREACHABLE = "2xx", "no_response", "unreachable"
OUTCOMES = (ACCEPTED, "3xx", "4xx", "5xx", NO_RESPONSE, UNREACHABLE)
DURATIONS_S = (0.01, 0.1, 0.5, 1, 5, 15, 60)
LAGS_S = (0.1, 0.5, 1, 10, 60, 600, 3600)


class Metrics:
    """The Prometheus metrics of push deliveries. Owned by the `Pusher`; any thread may read `registry`."""

    def __init__(self) -> None:
        self.registry = registry = CollectorRegistry()
        labels = ["subscription"]
        self.confirmed_at = Gauge(
            "quorumlog_push_confirmed_timestamp_seconds", "When the gateway has last read the subscriptions.", registry=registry
        )
        self._attempts = Counter(
            "quorumlog_push_attempts", "Requests, and failed connections.", [*labels, "outcome"], registry=registry
        )
        self._durations = Histogram(
            "quorumlog_push_response_seconds",
            "Time from a request to its response.",
            labels,
            registry=registry,
            buckets=DURATIONS_S,
        )
        self._lags = Histogram(
            "quorumlog_push_lag_seconds", "Age of the records when they are accepted.", labels, registry=registry, buckets=LAGS_S
        )

    def add(self, name: str) -> None:
        """Create a subscription's series at 0, so that Prometheus sees the first failure as an increase."""
        for outcome in OUTCOMES:
            self._attempts.labels(name, outcome)
        self._durations.labels(name)
        self._lags.labels(name)

    def remove(self, name: str) -> None:
        for outcome in OUTCOMES:
            self._attempts.remove(name, outcome)
        self._durations.remove(name)
        self._lags.remove(name)

    def count(self, name: str, outcome: str) -> None:
        self._attempts.labels(name, outcome).inc()

    def on_response(self, name: str, status: int, *, duration_s: float, age_s: float) -> None:
        self.count(name, outcome := f"{min(status // 100, 5)}xx")
        self._durations.labels(name).observe(duration_s)
        if outcome == ACCEPTED:
            self._lags.labels(name).observe(max(0.0, age_s))
