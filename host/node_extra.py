"""Whether the libraries of the extra `node` are installed. Only node processes and their certificates need them."""

from importlib.util import find_spec

MODULES = (
    "rocksdict",
    "uvloop",
    "grpc",
    "hpack",
    "cryptography",
    "joserfc",
    "opentelemetry.sdk",
    "opentelemetry.exporter.prometheus",
    "opentelemetry.exporter.otlp.proto.grpc",
)


def lack_of_node_extra() -> str | None:
    """One line that says what to install; None if nothing is missing. It also covers libraries that a node loads late."""
    missing = next((name for name in MODULES if not _is_installed(name)), None)
    if missing is None:
        return None
    return f"this needs the extra 'node' (there is no module {missing}): pip install 'quorumlog[node]'"


def _is_installed(name: str) -> bool:
    try:
        return find_spec(name) is not None
    except ModuleNotFoundError:  # its parent
        return False
