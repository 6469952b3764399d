"""Measures how many wrong decisions about access the quick tests notice. docs/development/evidence.md has the command.

The mutants come from mutmut's operators. Its runner is not used: it needs a folder `quorumlog/`, and skips decorated functions.

    run the tests, and record their lines  ->  for each mutant: replace the code of one function in memory, fork,
    and run the tests that reach the changed line, until one fails

No source file is changed. Only the bodies of functions are mutated, without their messages and log lines.
"""

import argparse
import gc
import math
import os
import re
import select
import signal
import socket
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from difflib import ndiff
from importlib import import_module
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any

import coverage
import pytest

cst: Any = import_module("libcst")  # both come with mutmut, which is no dependency of the project
OPERATORS = import_module("mutmut.mutation.mutators").mutation_operators
REDUNDANT_OPERATORS = ("string.lower", "string.upper")  # `string.wrap` changes the same strings

# In the area `handlers`, only the lines, statements, functions and files that match are mutated.
ABOUT_ACCESS = re.compile(
    r"authoriz|[pP]ermitted|_permission\b|permissions\.py|client\.principal|\btenant|\ballows|\brefuses|is_party|_visible"
    r"|may_(describe|see|write|throttle|copy|manage|move)|_foreign_topic|_owner\b|shared/(tokens|subscriptions)|checked_before"
    r"|_refusal_of_transaction|VisibleTopics"
)
SURVIVOR = re.compile(r"^survived (\S+):\d+ (\S+) .*\n((?:[-+] .*\n)*[-+] .*)", re.MULTILINE)  # path, function and change


@dataclass(frozen=True)
class Area:
    """Both fields have patterns of paths, separated by spaces."""

    sources: str
    tests: str


AREAS = {
    "security": Area(
        "security/**/*.py",
        "tests/security tests/node/features/test_audit*.py tests/node/test_config.py tests/node/kafka/test_auth*.py "
        "tests/node/kafka/test_provider_keys.py tests/node/kafka/test_throttling.py tests/node/kafka/test_tls_port.py "
        "tests/node/handlers/test_*permissions.py tests/node/handlers/test_t[eo]*.py tests/node/test_http_schemas.py",
    ),
    "handlers": Area(
        "node/kafka/permissions.py node/kafka/authorization.py node/kafka/api.py node/kafka/dispatch.py node/handlers/**/*.py",
        "tests/node/handlers/test_*permissions.py tests/node/handlers/test_t[eor]*.py tests/node/handlers/test_a[cd]*.py "
        "tests/node/handlers/test_[gmq]*.py tests/node/kafka/test_[df]*.py tests/node/kafka/test_large_requests.py "
        "tests/node/features/test_audit.py tests/node/features/shares/test_reports.py",
    ),
    "logins": Area(
        "web/login.py web/guard.py web/settings.py web/console/viewers.py web/console/api/session.py "
        "web/gateway/callers.py web/gateway/credentials.py web/gateway/slots.py",
        "tests/web/test_guards.py tests/web/test_session*.py tests/gateway/test_guards.py tests/gateway/test_callers.py",
    ),
    "kubernetes": Area("local/kubernetes/*.py", "tests/deploy"),
}


@dataclass(frozen=True)
class Mutant:
    path: Path
    owner: Any  # the class of the function, or None; this and the next three are nodes of libcst
    function: Any
    original: Any
    replacement: Any
    lines: range  # a test must reach one of them

    @property
    def function_name(self) -> str:
        return ".".join(node.name.value for node in (self.owner, self.function) if node)

    def source(self, *, is_mutated: bool = True) -> str:
        """Return a module that has only this function. A method stays in its class, which `super()` needs."""
        function = self.function.deep_replace(self.original, self.replacement) if is_mutated else self.function
        definition = self.owner.with_changes(body=cst.IndentedBlock([function])) if self.owner else function
        return str(cst.Module([definition]).code)

    def change(self) -> str:
        """Return the removed and the added lines."""
        lines = ndiff(self.source(is_mutated=False).splitlines(), self.source().splitlines())
        return "\n".join(f"{line[0]} {line[1:].strip()}" for line in lines if line[0] in "+-")


@dataclass(frozen=True, eq=False)
class MeasuredTest:
    item: pytest.Item
    cpu_s: float
    wall_s: float


class MutationRun:
    """A plugin of pytest that replaces its loop over the tests."""

    def __init__(self, mutants: Sequence[Mutant], tests_s_max: float) -> None:
        self._mutants, self._tests_s_max = mutants, tests_s_max
        self._reaching = defaultdict[tuple[str, int], list[MeasuredTest]](list)  # by absolute path and line
        self._kills = defaultdict[MeasuredTest, list[Mutant]](list)
        self._passes_alone: dict[MeasuredTest, bool] = {}
        self._is_child = False

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        self._measure(session.items)
        if session.testsfailed:
            return True
        functions, killed = _loaded_functions(), 0
        for mutant in self._mutants:
            verdict, detail = self._judge(mutant, functions[str(mutant.path.resolve()), mutant.function_name])
            killed += verdict == "killed"
            print(f"\n{verdict} {mutant.path}:{mutant.lines[0]} {mutant.function_name} {detail}\n{mutant.change()}", flush=True)
        print(f"\nscore: {killed} of {len(self._mutants)}")
        return True

    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> None:
        if self._is_child and call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
            os._exit(1)

    def _measure(self, items: Sequence[pytest.Item]) -> None:
        """Run all tests in this process, so that its children find the modules loaded."""
        paths = {mutant.path for mutant in self._mutants}
        caches = [held for path in paths for held in vars(_module_of(path)).values() if hasattr(held, "cache_clear")]
        tracer = coverage.Coverage(data_file=None, config_file=False, include=[str(path.resolve()) for path in paths])
        tests = {}
        tracer.start()
        for item, following in zip(items, [*items[1:], None], strict=True):
            tracer.switch_context(item.nodeid)
            cpu_s, wall_s = time.process_time(), time.monotonic()
            item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
            tests[item.nodeid] = MeasuredTest(item, time.process_time() - cpu_s, time.monotonic() - wall_s)
            for cache in caches:
                cache.cache_clear()  # a cached result would hide a mutant
        tracer.stop()
        for path in tracer.get_data().measured_files():
            for line, names in tracer.get_data().contexts_by_lineno(path).items():
                self._reaching[path, line] = [tests[name] for name in names if name]

    def _judge(self, mutant: Mutant, function: FunctionType) -> tuple[str, str]:
        """Return `killed` with the test that failed, or `survived` with the number of tests that passed."""
        path = str(mutant.path.resolve())
        reaching = {test for line in mutant.lines for test in self._reaching[path, line] if self._passes_alone.get(test, True)}
        chosen, cpu_s = [], 0.0
        for test in sorted(reaching, key=lambda test: self._cost_of_kill(test, mutant)):
            if cpu_s < self._tests_s_max:
                chosen.append(test)
                cpu_s += test.cpu_s
        original, function.__code__ = function.__code__, _code_of(mutant)
        failed = self._first_failure(chosen) if chosen else None
        function.__code__ = original
        if failed is None:
            return "survived", f"{len(chosen)} of {len(reaching)} tests"
        if failed not in self._passes_alone:
            self._passes_alone[failed] = self._first_failure([failed]) is None
        if not self._passes_alone[failed]:
            print(f"\nleft out, because it also fails without a mutant: {failed.item.nodeid}")
            return self._judge(mutant, function)
        self._kills[failed].append(mutant)
        return "killed", f"by {failed.item.nodeid}"

    def _cost_of_kill(self, test: MeasuredTest, mutant: Mutant) -> float:
        """Estimate the CPU time for one kill. A test that has killed before, above all in this function, is likely to again."""
        return test.cpu_s / (1 + sum(20 if killed.function is mutant.function else 1 for killed in self._kills[test]))

    def _first_failure(self, tests: Sequence[MeasuredTest]) -> MeasuredTest | None:
        """Run the tests in a forked process, and return the first one that fails or does not end."""
        reader, writer = os.pipe()
        child = os.fork()
        if child == 0:
            try:
                self._run_in_child(tests, writer)
            finally:
                os._exit(0)
        os.close(writer)
        try:
            for test in tests:
                if not select.select([reader], [], [], 10 + 3 * test.wall_s)[0] or not os.read(reader, 1):
                    return test
            return None
        finally:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)
            os.close(reader)

    def _run_in_child(self, tests: Sequence[MeasuredTest], writer: int) -> None:
        """Write one byte for each test that passes."""
        self._is_child = True
        for stream in (sys.stdout, sys.stderr):
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
        for test, following in zip(tests, [*(test.item for test in tests[1:]), None], strict=True):
            signal.setitimer(signal.ITIMER_PROF, 2 + 3 * test.cpu_s)  # ends an endless loop
            test.item.ihook.pytest_runtest_protocol(item=test.item, nextitem=following)
            os.write(writer, b".")


def _module_of(path: Path) -> ModuleType:
    return import_module(".".join(("quorumlog", *path.with_suffix("").parts)))


def _loaded_functions() -> dict[tuple[str, str], FunctionType]:
    """Return all functions by path and qualified name, also those that a decorator hides."""
    gc.unfreeze()
    functions = [held for held in gc.get_objects() if type(held) is FunctionType]
    gc.freeze()
    return {(function.__code__.co_filename, function.__code__.co_qualname): function for function in functions}


def _code_of(mutant: Mutant) -> CodeType:
    code = compile(mutant.source(), str(mutant.path), "exec")
    for name in mutant.function_name.split("."):
        code = next(inner for inner in code.co_consts if isinstance(inner, CodeType) and inner.co_name == name)
    return code


# --- the mutants


def mutants_of(path: Path, *, only_access: bool) -> Iterator[Mutant]:
    source = path.read_text("utf-8")
    chosen_lines = {number for number, line in enumerate(source.splitlines(), 1) if ABOUT_ACCESS.search(line)}
    wrapper = cst.MetadataWrapper(cst.parse_module(source))
    positions = wrapper.resolve(cst.metadata.PositionProvider)
    for owner, function in _functions_in(wrapper.module):
        names = [path.as_posix(), *(node.name.value for node in (owner, function) if node)]
        is_whole = not only_access or any(map(ABOUT_ACCESS.search, names))
        for statement, node in _nodes_in(function.body, function.body):
            first_line, span = positions[statement].start.line, positions.get(node, positions[statement])
            if is_whole or chosen_lines & {first_line, span.start.line}:
                for replacement in _replacements_of(node):
                    yield Mutant(path, owner, function, node, replacement, range(first_line, span.end.line + 1))


def _functions_in(module: Any) -> Iterator[tuple[Any, Any]]:
    for node in module.body:
        if isinstance(node, cst.FunctionDef):
            yield None, node
        elif isinstance(node, cst.ClassDef):
            yield from ((node, method) for method in node.body.body if isinstance(method, cst.FunctionDef))


def _nodes_in(node: Any, statement: Any) -> Iterator[tuple[Any, Any]]:
    """Yield each node below this one with its innermost statement, except for annotations, assertions and messages."""
    for child in node.children:
        if not isinstance(child, cst.Annotation | cst.Assert) and not _is_message(child):
            inner = child if isinstance(child, cst.BaseStatement) else statement
            yield inner, child
            yield from _nodes_in(child, inner)


def _replacements_of(node: Any) -> Iterator[Any]:
    for node_type, name, operator in OPERATORS:
        if isinstance(node, node_type) and name not in REDUNDANT_OPERATORS:
            yield from (replacement for replacement in operator(node) if not _is_noise(node, replacement))


def _is_noise(node: Any, replacement: Any) -> bool:
    """Whether the mutant removes a message, or a positional argument: such a call nearly always raises TypeError."""
    if isinstance(node, cst.Assign):
        return _is_message(node.value)
    if not isinstance(node, cst.Call):
        return False
    removed = [argument for argument in node.args if argument not in replacement.args]
    is_shorter = len(replacement.args) < len(node.args)
    return any(_is_message(argument.value) or (is_shorter and not argument.keyword) for argument in removed)


def _is_message(node: Any) -> bool:
    """Whether the node is a log line, or a text of at least three words."""
    if isinstance(node, cst.Call):
        return _text_of(node.func).startswith("logger.")
    return isinstance(node, cst.BaseString) and len(_text_of(node).split()) >= 3


def _text_of(node: Any) -> str:
    return str(cst.Module([]).code_for_node(node))


def main() -> None:
    parser = argparse.ArgumentParser(description="Print the verdict on each mutant, and the score of the area.")
    parser.add_argument("area", choices=AREAS)
    parser.add_argument("--only", default="", help="mutate only the files whose paths match this regular expression")
    parser.add_argument("--survivors", type=Path, help="try only the mutants that survived in this output of an earlier run")
    parser.add_argument("--seconds", type=float, default=math.inf, help="CPU time after which a mutant gets no further test")
    arguments = parser.parse_args()
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        parser.error("mutants can connect to wrong addresses: run this in a network namespace that has only loopback")
    area, mutants = AREAS[arguments.area], list[Mutant]()
    for path in _matching(area.sources):
        if re.search(arguments.only, path.as_posix()):
            mutants += mutants_of(path, only_access=arguments.area == "handlers")
    if arguments.survivors:
        survivors = set(SURVIVOR.findall(arguments.survivors.read_text("utf-8")))
        mutants = [mutant for mutant in mutants if (str(mutant.path), mutant.function_name, mutant.change()) in survivors]
    options = ["-m", "quick", "-qq", "--capture=no", "-p", "no:cacheprovider", "--timeout=0", "--hypothesis-seed=0"]
    sys.exit(pytest.main([*options, *map(str, _matching(area.tests))], plugins=[MutationRun(mutants, arguments.seconds)]))


def _matching(patterns: str) -> list[Path]:
    return [path for pattern in patterns.split() for path in sorted(Path().glob(pattern))]


if __name__ == "__main__":
    main()
