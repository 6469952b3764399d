"""Finds the running nodes of local clusters by their command lines, also if their directories were moved or deleted."""

import contextlib
import json
import os
import re
import shlex
from pathlib import Path

import psutil

from quorumlog.local.development import development_directory
from quorumlog.local.layout import LocalClusterError, read_layout
from quorumlog.local.processes import command_line

NODE_MODULE = "quorumlog.node"
CONFIG_NAME = re.compile(r"node-\d+\.toml")


def running_nodes(program: str = NODE_MODULE) -> dict[int, Path]:
    """Return the pid of each running local node, with the directory in which it was started.

    `program` is the word before `run` in a node's command line.
    """
    return {pid: directory for pid in psutil.pids() if (directory := directory_of(pid, program))}


def clusters_at(base_port: int) -> set[Path]:
    """Return the directories of the local clusters that have this base port, and at least one running node."""
    directories = set()
    for directory in set(running_nodes(NODE_MODULE).values()):
        with contextlib.suppress(LocalClusterError, OSError):
            if (layout := read_layout(directory)) and layout.base_port == base_port:
                directories.add(directory)
    return directories


def directory_of(pid: int, program: str = NODE_MODULE) -> Path | None:
    """Return the directory in which a local node was started, or None for any other process."""
    words = command_line(pid)
    if program not in words or not _is_ours(pid):
        return None
    match words[words.index(program) + 1 :]:
        case ["run", "--config", path, *_] if os.path.isabs(path) and CONFIG_NAME.fullmatch(os.path.basename(path)):
            directory = Path(path).parent
            is_local = any(os.path.exists(directory / name) for name in ("layout.json", "cluster.json"))
            # A config file without these neighbours belongs to a node that an operator has set up.
            return directory if is_local or not os.path.exists(path) else None
        case _:
            return None


def _is_ours(pid: int) -> bool:
    """Return whether a process belongs to this user and sees the same files. In a container, a path means another file."""
    try:
        if os.path.exists("/proc/self/root") and not os.path.samefile(f"/proc/{pid}/root", "/"):
            return False
        return psutil.Process(pid).uids().real == os.getuid()
    except psutil.Error, OSError:
        return False


def former_directory(directory: Path) -> Path | None:
    """Return the path that a directory had when its cluster was started, if it was moved since. A copy has none."""
    try:
        former = Path(json.loads((directory / "cluster.json").read_text())["nodes"][0]["data_dir"]).parent
    except OSError, ValueError, LookupError, TypeError:
        return None
    return None if former == directory or os.path.exists(former / "layout.json") else former


def local_command(words: str, directory: Path) -> str:
    """Return `quorumlog local WORDS` for the cluster in a directory, as a user can paste it into a shell."""
    is_default = str(directory) == (os.environ.get("QUORUMLOG_LOCAL_DIR") or str(development_directory()))
    return f"quorumlog local {words}" + ("" if is_default else f" --dir {shlex.quote(str(directory))}")
