"""A replicated, partitioned, durable event log that any Kafka client can use.

This folder is installed as `quorumlog`, and pyproject.toml puts the other packages of the repository's root inside it. It has
another name here, because a folder `quorumlog/` would hide the installed package from programs that run in a clone.

PYTEST_DONT_REWRITE keeps pytest from warning if a program has imported quorumlog before it starts pytest.

Change here: `quorumlog.__version__`, and `python -m quorumlog`.
"""

from typing import TYPE_CHECKING

__all__ = ["__version__"]

__version__: str
"""The installed version of quorumlog, such as `0.4.0`."""

if not TYPE_CHECKING:  # otherwise a type checker would accept any attribute

    def __getattr__(name: str) -> str:
        """Look up the version on first use. Every command imports this module, and `importlib.metadata` is slow to import."""
        if name != "__version__":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from importlib.metadata import PackageNotFoundError, version

        try:
            return version("quorumlog")
        except PackageNotFoundError as error:
            raise AttributeError("quorumlog has no __version__, because the metadata of its installation is missing") from error
