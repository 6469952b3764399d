"""Checks which features this system and installation support. docs/reference/install.md lists what works where."""

import os
import sys
from importlib import import_module
from importlib.util import find_spec
from typing import Any


def optional_module(name: str) -> Any:
    """Import and return a module, or return None if this system lacks it."""
    try:
        return import_module(name)
    except ImportError:
        return None


def why_node_unsupported() -> str:
    """Return a sentence on why no node process can run on this system; empty if one can. Nodes in memory run everywhere."""
    if not hasattr(os, "pread"):
        return "a node process needs Linux or macOS, and this system can run nodes only in memory"
    if find_spec("rocksdict") is None:
        version = f"{sys.version_info.major}.{sys.version_info.minor}"
        return f"a node process needs the package rocksdict, which is not installed for Python {version}: use Python 3.14"
    return ""
