"""A replicated, partitioned, durable event log that any Kafka client can use.

This folder is installed as `quorumlog`, and pyproject.toml puts the other packages of the repository's root inside it. It has
another name here, because a folder `quorumlog/` would hide the installed package from programs that run in a clone.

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
        from importlib.metadata import version

        return version("quorumlog")
