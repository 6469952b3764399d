"""Clients in Java, and how to run them."""

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.clients import cache

SOURCES = Path(__file__).parent
END_TIMEOUT_S = 20.0


def command(main_class: str) -> list[str]:
    """Compiles the sources if necessary. Raises LackingError."""
    path = os.pathsep.join((str(cache.java_classes(SOURCES)), cache.classpath(SOURCES)))
    return [cache.java(), "-Xmx1G", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", path, main_class]


@contextmanager
def conversation(words: list[str]) -> Iterator[Callable[[str], str]]:
    """Run a program that prints one line for each line of its input, and ends with its input."""
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def ask(line: str) -> str:
            assert process.stdout is not None
            print(line, file=process.stdin, flush=True)
            if not (response := process.stdout.readline()):
                raise RuntimeError(f"the Java clients have ended with status {process.wait()}")
            return str(response)

        try:
            yield ask
            process.communicate(timeout=END_TIMEOUT_S)
        finally:
            process.kill()
