"""Chooses a wrapper by its name, runs it, and turns its errors into a message and an exit status."""

import atexit
import gc
import importlib
import os
import signal
import sys
from collections.abc import Sequence
from types import FrameType

from quorumlog.cli.kafka_tools.output import say, warn

MODULES = {  # each has a `SYNTAX`, and a function `run` that returns the exit status
    "cub": "cub",
    "kafka-acls": "acls",
    "kafka-broker-api-versions": "api_versions",
    "kafka-cluster": "cluster",
    "kafka-configs": "configs",
    "kafka-console-consumer": "consumer",
    "kafka-console-producer": "producer",
    "kafka-consumer-groups": "groups",
    "kafka-topics": "topics",
}
KAFKA_VERSION = "4.4.0"  # of the tools whose output the wrappers follow
NEW_OBJECTS_MAX = 100_000  # between two searches for cycles
SIGNAL_STATUS = 128  # plus the number of the signal, as a shell reports it


def main() -> None:
    """Run the wrapper that the command line names, and exit with its status."""
    # Imports make many objects and no garbage. By default they are searched for cycles again and again, also at the exit.
    gc.set_threshold(NEW_OBJECTS_MAX)
    atexit.register(gc.freeze)
    signal.signal(signal.SIGTERM, _exit_on_signal)
    try:
        sys.exit(run(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(SIGNAL_STATUS + signal.SIGINT)


def run(words: Sequence[str]) -> int:
    """Run the wrapper that the first word names, and return its exit status. The name may be a path, and may end in `.sh`."""
    if list(words) == ["--names"]:
        say(*MODULES)
        return 0
    name = os.path.basename(words[0]).removesuffix(".sh") if words else ""
    if name not in MODULES:
        warn(f"there is no tool {name!r}; the first argument must be --names, or one of {', '.join(MODULES)}")
        return 1

    from quorumlog.admin import AdminError
    from quorumlog.cli.kafka_tools.arguments import UsageError, parse

    wrapper = importlib.import_module(f"{__package__}.{MODULES[name]}")
    try:
        arguments = parse(wrapper.SYNTAX, words[1:])
        if "help" in arguments:
            say(wrapper.SYNTAX.help_text(name))
            return 0
        if "version" in arguments:
            from quorumlog import __version__

            say(f"{KAFKA_VERSION} (quorumlog {__version__})")
            return 0
        return int(wrapper.run(arguments))
    except UsageError as error:
        warn(f"{name}: {error}", f"`{name} --help` lists the options.")
    except AdminError as error:
        warn(f"{name}: {error}", *error.details)
    except OSError as error:
        warn(f"{name}: {error}")
    return 1


def _exit_on_signal(number: int, _frame: FrameType | None) -> None:
    """Exit through the `with` blocks, so that a consumer commits its offsets and leaves its group."""
    sys.exit(SIGNAL_STATUS + number)
