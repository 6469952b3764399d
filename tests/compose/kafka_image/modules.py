"""Runs the Kafka modules of Testcontainers on the image, and the examples of docs/reference/testcontainers.md."""

import os
import re
import shutil
import tempfile
from pathlib import Path

from tests.clients import cache
from tests.compose.stack import IMAGE, run, step
from tests.docs.blocks import blocks

HERE = Path(__file__).with_name("testcontainers")
PAGE = "docs/reference/testcontainers.md"
VERSIONED = "quorumlog-compose-test:7.9.0"  # Confluent's modules read a version from the tag
ENVIRONMENT = {  # without each of these, Testcontainers would pull an image
    "TESTCONTAINERS_RYUK_DISABLED": "true",
    "TESTCONTAINERS_CHECKS_DISABLE": "true",
    "TESTCONTAINERS_HOST_OVERRIDE": "localhost",  # inside a container, it would start another one to find the engine's host
}
TIMEOUT_S = 600


def check_modules() -> None:
    """Raise EngineError or AssertionError unless each module and example gets a record through the image."""
    run(["docker", "tag", IMAGE, VERSIONED], 30)
    try:
        with step("the Kafka module of Testcontainers for Python"):
            python = cache.python(HERE / "python" / "requirements.txt")
            output = run([python, str(HERE / "python" / "kafka_module.py"), VERSIONED], TIMEOUT_S, ENVIRONMENT)
            assert output.count(": order 1\n") == 2, output
        with step("the Kafka modules of Testcontainers for Java"):
            output = _java("-cp", f"{cache.java_classes(HERE / 'java')}{os.pathsep}{_jars()}", "KafkaModules", VERSIONED)
            assert output.count(": order 1\n") == 4, output
        with tempfile.TemporaryDirectory() as directory:
            _check_examples(Path(directory))
    finally:
        run(["docker", "rmi", VERSIONED], 30)


def _check_examples(directory: Path) -> None:
    with step("the page's example for Python"):
        python = cache.python(HERE / "python" / "requirements.txt")
        output = run([python, _save("python", directory / "orders.py")], TIMEOUT_S, ENVIRONMENT)
        assert re.fullmatch(r"\S+:\d+\n", output), output
    with step("the page's example for Java"):
        assert "orders-" in _java("-cp", _jars(), _save("java", directory / "Orders.java"))
    with step("the page's example for Go"):
        _copy_pins("go", directory)
        _save("go", directory / "orders_test.go")
        run(["go", "-C", str(directory), "test", "-count=1", "."], TIMEOUT_S, ENVIRONMENT)
    with step("the page's example for Node"):
        _copy_pins("node", directory)
        run(["npm", "ci", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", str(directory)], TIMEOUT_S)
        assert "orders" in run([cache.node(), _save("javascript", directory / "orders.mjs")], TIMEOUT_S, ENVIRONMENT)


def _save(language: str, file: Path) -> str:
    """Write the page's last example in a language to a file, with the image of this test, and return the path."""
    file.write_text(blocks(PAGE, language)[-1].replace("quorumlog:latest", IMAGE))
    return str(file)


def _copy_pins(language: str, directory: Path) -> None:
    shutil.copytree(HERE / language, directory, dirs_exist_ok=True)


def _jars() -> str:
    return cache.classpath(HERE / "java")


def _java(*arguments: str) -> str:
    return run([cache.java(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", *arguments], TIMEOUT_S, ENVIRONMENT)
