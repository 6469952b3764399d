"""The web console: the size of its page, long lists, the rate and the memory of a search, and what it costs the nodes."""

import gzip
import itertools
import json
import statistics
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import click
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.testing import LocalCluster
from tests.support.events import Event, order_lines
from tools.bench.deployed import DEPLOYED
from tools.bench.load.records import LINES_MAX, real_lines
from tools.bench.meters import Meter

if TYPE_CHECKING:
    from playwright.sync_api import Page

COMMAND = (sys.executable, "-m", "quorumlog.cli.main")
TIMEOUT_S = 120.0
PARTITIONS, FEW_PARTITIONS, TOPICS, GROUPS = 6, 100, 10, 10
NEEDLE, NEEDLE_EACH = "Atlantis", 50_000  # so few records match that no search ends early
FILTERS: dict[str, tuple[list[str], dict[str, Any]]] = {  # the options of `consume`, and the same for the console
    "text": (["--match-value", NEEDLE], {"text": NEEDLE, "part": "value", "is_regex": True}),
    "JSONPath": (["--match-field", f"Country={NEEDLE}"], {"jsonpath": f"$.Country == '{NEEDLE}'"}),
}
PAGES = ("cluster", "topics", "groups", "records?topic=idle-0&tab=tail")
ROW = "table[aria-rowcount='{}'] tbody tr"
# Both run in the page. The first frame after the one with the rows begins when those are painted.
APPEAR = """async ([link, row]) => {
  const started = performance.now();
  location.hash = link;
  while (!document.querySelector(row) && performance.now() - started < 60000) await new Promise(requestAnimationFrame);
  await new Promise(requestAnimationFrame);
  return document.querySelector(row) && performance.now() - started;
}"""
SCROLL = """async ([row, frames]) => {
  const box = document.querySelector(row).closest(".table"), times = [];
  box.scrollIntoView();
  for (let frame = 0; frame <= frames; frame++) {
    times.push(await new Promise(requestAnimationFrame));
    box.scrollTop += 120;
  }
  return times.slice(1).map((time, index) => time - times[index]);
}"""


@dataclass(frozen=True, slots=True)
class Sizes:
    searched_mb: int = 2_000
    order_lines: int = 400_000
    partitions: int = 10_000
    open_s: float = 9.0
    rounds: int = 7
    frames: int = 300


QUICK = Sizes(20, 20_000, 300, 1.0, 1, 30)


@dataclass(frozen=True, slots=True)
class Running:
    url: str
    pid: int


@click.command("console")
@click.option("--quick", is_flag=True, help="A smoke run, whose figures say nothing.")
@click.option("--only", type=click.Choice(["files", "nodes", "search", "list"]), multiple=True, help="Repeatable.")
def command(quick: bool, only: tuple[str, ...]) -> None:
    """The console's files, its cost for the nodes, its search and its long lists, each beside its goal."""
    sizes = QUICK if quick else Sizes()
    if not only or "files" in only:
        _measure_files()
    for name, measure in (("nodes", _measure_nodes), ("search", _measure_search), ("list", _measure_list)):
        if not only or name in only:
            with (
                LocalCluster(nodes=3, settings=DEPLOYED) as cluster,
                Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin,
            ):
                measure(cluster, admin, sizes)


def _measure_files() -> None:
    from quorumlog.web.console.server import STATIC

    files = [path for path in STATIC.rglob("*") if path.is_file()]
    size = sum(len(gzip.compress(path.read_bytes())) for path in files)
    _report(f"{len(files)} static files, each gzipped", size / 1000, "KB", most=150)


def _measure_nodes(cluster: LocalCluster, admin: Admin, sizes: Sizes) -> None:
    places = [admin.topics.create(f"idle-{number}", partitions=PARTITIONS).places() for number in range(TOPICS)]
    for number in range(GROUPS):
        admin.groups.commit(f"group-{number}", dict.fromkeys(places[number % TOPICS], 0))
    pids = [pid for node in cluster.nodes if (pid := cluster.pid(node.node_id))]

    def percent() -> float:
        time.sleep(sizes.open_s / 6)
        with Meter(pids) as meter:
            time.sleep(sizes.open_s)
        return 100 * meter.cpu_s / sizes.open_s

    idle = percent()
    click.echo(f"the nodes without a console: {idle:.1f} % of a core")
    with _console(cluster) as console, _page() as page:
        for link in PAGES:
            page.goto(f"{console.url}#/{link}")
            page.locator("main .card").first.wait_for()
            _report(f"the nodes, more with #/{link}", percent() - idle, "% of a core", most=5)


def _measure_search(cluster: LocalCluster, admin: Admin, sizes: Sizes) -> None:
    lines = f"{sizes.order_lines:,} {'order' if real_lines() else 'generated'} lines"
    _fill(admin, "large", _large(), sizes.searched_mb * 1000, "none")
    _fill(admin, "small", _lines(), sizes.order_lines, "zstd")
    _fill(admin, "empty", iter(()), 0, "none")
    with _console(cluster) as console:
        for topic, title, count, name in (
            ("large", f"{sizes.searched_mb:,} MB", sizes.searched_mb * 1000, "text"),
            ("small", lines, sizes.order_lines, "text"),
            ("small", lines, sizes.order_lines, "JSONPath"),
        ):
            options, fields = FILTERS[name]
            start_s, _ = _consume(cluster, "empty", options)
            consume_s, matches = _consume(cluster, topic, options)
            consume_s = max(consume_s - start_s, 0.001)
            click.echo(f"{title}, {name}: consume reads {count / consume_s:,.0f} records/s")
            with Meter([console.pid]) as meter:
                for order in ("newest", "oldest"):
                    search_s = _search(console, {"topic": topic, "is_backward": order == "newest", **fields}, matches)
                    rate = f"{count / search_s:,.0f} records/s"
                    _report(f"  a search, {order} first: {rate}", consume_s / search_s, "times", least=0.5)
            _report("  the console's peak memory", meter.peak_mib * 2**20 / 1e6, "MB", most=150)


def _measure_list(cluster: LocalCluster, admin: Admin, sizes: Sizes) -> None:
    counts = (FEW_PARTITIONS, sizes.partitions)
    for count in counts:
        admin.topics.watermarks(admin.topics.create(f"of-{count}", partitions=count, replication_factor=1).places())
    times: dict[int, list[float]] = {count: [] for count in counts}
    with _console(cluster) as console, _page() as page:
        for _ in range(sizes.rounds):
            for count in counts:
                page.goto(f"{console.url}#/records")
                page.locator("main table").wait_for()
                time.sleep(1)
                if not (took_ms := page.evaluate(APPEAR, [f"#/topic?name=of-{count}", ROW.format(count + 1)])):
                    raise click.ClickException(f"the list of {count} partitions has not appeared")
                times[count].append(took_ms)
        frames = sorted(page.evaluate(SCROLL, [ROW.format(sizes.partitions + 1), sizes.frames]))
    few_ms, many_ms = (statistics.median(times[count]) for count in counts)
    _report(
        f"{counts[1]:,} partitions appear in {many_ms:.0f} ms, {counts[0]} in {few_ms:.0f} ms", many_ms / few_ms, "times", most=3
    )
    title = f"frames while scrolling: median {statistics.median(frames):.0f} ms, longest {frames[-1]:.0f} ms, p95"
    _report(title, frames[len(frames) * 95 // 100], "ms", most=34)


def _report(title: str, value: float, unit: str, *, most: float | None = None, least: float = -float("inf")) -> None:
    goal, is_met = (f"at least {least:g}", value >= least) if most is None else (f"at most {most:g}", value <= most)
    click.echo(f"{title}: {value:.2f} {unit}; {'meets' if is_met else 'MISSES'} the goal of {goal}")


def _large() -> Iterator[Event]:
    return itertools.repeat((b"key", json.dumps({"Country": "France", "Note": "x" * 967}).encode()))


def _lines() -> Iterator[Event]:
    if path := real_lines():
        return itertools.cycle(order_lines(path, LINES_MAX))
    line = {
        "StockCode": "85123A",
        "Description": "WHITE HANGING HEART",
        "Quantity": "6",
        "UnitPrice": "2.55",
        "Country": "France",
    }
    return ((b"%d" % (number % 4_000), json.dumps({"InvoiceNo": number, **line}).encode()) for number in itertools.count())


def _fill(admin: Admin, topic: str, events: Iterator[Event], count: int, compression: str) -> None:
    """With one replica, because only reading is measured."""
    places = admin.topics.create(topic, partitions=PARTITIONS, replication_factor=1).places()
    settings = {"compression.type": compression, "linger.ms": 50, "enable.idempotence": True}
    producer, needle = Producer({"bootstrap.servers": admin.servers.addresses, **settings}), json.dumps({"Country": NEEDLE})
    for number, (key, value) in enumerate(itertools.islice(events, count)):
        producer.produce(topic, value if number % NEEDLE_EACH else needle, key, number // 500 % PARTITIONS)
        if number % 20_000 == 0:
            producer.flush(TIMEOUT_S)
    producer.flush(TIMEOUT_S)
    if (stored := sum(end for _, end in admin.topics.watermarks(places).values())) != count:
        raise click.ClickException(f"{topic} has {stored} of {count} records")


def _consume(cluster: LocalCluster, topic: str, options: list[str]) -> tuple[float, int]:
    """The seconds, and the number of matches."""
    words = [*COMMAND, "consume", topic, "--until-end", *options, "--bootstrap-server", cluster.bootstrap_servers]
    started_s = time.monotonic()
    output = subprocess.run(words, capture_output=True, check=True, timeout=TIMEOUT_S).stdout
    return time.monotonic() - started_s, len(output.splitlines())


def _search(console: Running, body: dict[str, Any], matches: int) -> float:
    """The seconds of a search, which must find so many matches."""
    request = urllib.request.Request(
        f"{console.url}api/records/search", json.dumps(body).encode(), {"Content-Type": "application/json"}
    )
    started_s = time.monotonic()
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT_S) as response:
        lines = [json.loads(line) for line in response]
    if not lines[-1].get("is_complete") or sum(len(line["records"]) for line in lines) != matches:
        raise click.ClickException(f"the search has not found the {matches} matches of `consume`: {lines[-1]}")
    return time.monotonic() - started_s


@contextmanager
def _console(cluster: LocalCluster) -> Iterator[Running]:
    words = [*COMMAND, "console", "--port", "0", "--bootstrap-server", cluster.bootstrap_servers]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            if not (line := process.stdout.readline()):
                raise click.ClickException("the console has not started")
            yield Running(line.split()[-1], process.pid)
        finally:
            process.terminate()


@contextmanager
def _page() -> Iterator[Page]:
    from tests.support.machine import find_chromium
    from tests.web.browsing import WIDE, chromium

    if not find_chromium():
        raise click.ClickException("this machine has no Chromium (Debian package chromium)")
    with chromium() as browser:
        yield browser.new_page(viewport={"width": WIDE["width"], "height": WIDE["height"]})
