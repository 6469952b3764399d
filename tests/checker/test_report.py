"""Tests of the checker's HTML and PNG reports, which read back the written file."""

import re
import sys
import xml.etree.ElementTree as ElementTree
from collections.abc import Sequence
from html.parser import HTMLParser
from pathlib import Path

import pytest

from quorumlog.checker.analysis import Anomaly, Verdict
from quorumlog.checker.history import Operation, Outcome, Poll, Send
from quorumlog.checker.report import Band, ReportError, ensure_possible, write_report

SVG = "{http://www.w3.org/2000/svg}"
CLEAN = Verdict(anomalies=())
BANDS = [Band("kill node 1", 2.0, 3.5), Band("pause node 2", 5.0, 5.0), Band("kill node 1", 7.0, 8.0)]
BROKEN = Verdict(
    anomalies=(
        Anomaly("lost-write", "orders-0", "<v3> was acknowledged & lost", (3, 8)),
        Anomaly("duplicate", "orders-1", "v1 at 1 and 9", (1,)),
        Anomaly("duplicate", None, "of no operation", ()),
    ),
    allowed=(Anomaly("int-send-skip", "orders-0", "a gap", (5,)),),
    notes=("nobody read to the end",),
)


def run() -> list[Operation]:
    """Return a ten-second history with a send of two records and a poll of three every half second.

    No send is acknowledged between seconds 2.01 and 4.
    """
    operations = []
    for half in range(20):
        at = half / 2
        outcome = Outcome.UNKNOWN if 2 < at < 4 else Outcome.OK
        sends = (Send("orders-0", f"a{half}", half), Send("orders-1", f"b{half}", half))
        operations.append(Operation(1, "send", at, at + 0.01, outcome, sends))
        records = tuple((offset, f"a{offset}") for offset in range(3))
        operations.append(Operation(2, "poll", at, at + 0.02, Outcome.OK, (Poll("orders-0", records),)))
    return operations


class Page(HTMLParser):
    """A parsed HTML report, with its tables as lists of rows, and any external resources that it would load."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.tables: dict[str, list[list[str]]] = {}
        self.loads: list[str] = []
        self._cell: list[str] | None = None
        self._rows: list[list[str]] = []
        self.text = path.read_text(encoding="utf-8")
        self.feed(self.text)

    def handle_starttag(self, tag: str, attrs: Sequence[tuple[str, str | None]]) -> None:
        given = dict(attrs)
        self.loads += [
            f"{tag} {value}" for name in ("src", "href", "xlink:href") if (value := given.get(name)) and value[0] != "#"
        ]
        self.loads += [tag] if tag in ("script", "link", "iframe") else []
        if tag == "table":
            self._rows = self.tables[given["class"] or ""] = []
        elif tag == "tr":
            self._rows.append([])
        elif tag in ("td", "th"):
            self._cell = []

    def handle_endtag(self, tag: str) -> None:
        if tag in ("td", "th") and self._cell is not None:
            self._rows[-1].append("".join(self._cell))
            self._cell = None

    def handle_data(self, data: str) -> None:
        if self._cell is not None:
            self._cell.append(data)

    def svg(self) -> ElementTree.Element:
        found = re.search(r"<svg.*?</svg>", self.text, re.DOTALL)
        assert found is not None
        return ElementTree.fromstring(found.group())

    def tips(self) -> dict[str, str]:
        """Return the tooltip of each element of the report's SVG chart, by element id."""
        groups = [(group.get("id") or "", group.find(f"{SVG}title")) for group in self.svg().iter(f"{SVG}g")]
        return {name: title.text or "" for name, title in groups if title is not None}

    def labels(self) -> list[str]:
        return ["".join(text.itertext()).strip() for text in self.svg().iter(f"{SVG}text")]


def written(tmp_path: Path, verdict: Verdict, operations: Sequence[Operation], bands: Sequence[Band] = ()) -> Page:
    write_report(tmp_path / "report.html", operations, bands, verdict, title="A run & its <faults>")
    return Page(tmp_path / "report.html")


def number(page: Page, name: str) -> tuple[str, str]:
    """Return the value and the caption of the report's headline statistic with this name."""
    found = re.search(rf"<dt>{name}</dt><dd>(.*?) <small>(.*?)</small>", page.text)
    assert found is not None
    return found[1], found[2]


@pytest.fixture(scope="module")
def page(tmp_path_factory: pytest.TempPathFactory) -> Page:
    """The parsed HTML report of a run with three faults and several anomalies."""
    return written(tmp_path_factory.mktemp("report"), BROKEN, run(), BANDS)


@pytest.mark.slow
def test_the_page_loads_no_external_resources_and_escapes_its_title(page: Page) -> None:
    assert page.loads == []
    assert "@import" not in page.text
    assert "url(http" not in page.text
    assert "A run &amp; its &lt;faults&gt;" in page.text
    assert "<faults>" not in page.text


def test_every_fault_is_a_labelled_band(page: Page) -> None:
    """The chart has one bar with a tooltip for each fault, and faults with the same name share one labelled lane."""
    bands = {name: tip for name, tip in page.tips().items() if name.startswith("band-")}
    assert bands == {
        "band-0": "kill node 1: 2.000 s to 3.500 s, 1.500 s long",
        "band-1": "pause node 2: 5.000 s to 5.000 s, 0.000 s long",
        "band-2": "kill node 1: 7.000 s to 8.000 s, 1.000 s long",
    }
    assert page.labels().count("kill node 1") == 1
    assert page.labels().count("pause node 2") == 1


def test_bars_lie_where_the_faults_were(page: Page) -> None:
    """Fault bars are positioned and sized in proportion to their times, and an instantaneous fault is still visible."""
    first, momentary, second = (bar_edges(page, f"band-{index}") for index in range(3))
    second_px = (second[0] - first[0]) / 5
    assert first[1] - first[0] == pytest.approx(1.5 * second_px, rel=1e-3)
    assert second[1] - second[0] == pytest.approx(second_px, rel=1e-3)
    assert 0 < momentary[1] - momentary[0] < 0.1 * second_px


def bar_edges(page: Page, name: str) -> tuple[float, float]:
    path = page.svg().find(f".//{SVG}g[@id='{name}']/{SVG}path")
    assert path is not None
    corners = [float(x) for x in re.findall(r"[ML] ([\d.]+) [\d.]+", path.attrib["d"])]
    return min(corners), max(corners)


def test_every_anomaly_is_a_mark_and_a_row(page: Page) -> None:
    """Each anomaly has a table row, and a chart marker at the end of its last operation if it has any operations."""
    marks = {name: tip for name, tip in page.tips().items() if name.startswith(("anomaly-", "allowed-"))}
    assert marks == {
        "anomaly-lost-write-0": "lost-write at 2.010 s",
        "anomaly-duplicate-0": "duplicate at 0.020 s",
        "allowed-int-send-skip-0": "int-send-skip at 1.020 s",
    }
    assert {"lost-write", "duplicate", "int-send-skip (allowed)"} <= set(page.labels())
    assert page.tables["anomalies"][1:] == [
        ["lost-write", "2.010", "orders-0", "<v3> was acknowledged & lost", "3, 8"],
        ["duplicate", "0.020", "orders-1", "v1 at 1 and 9", "1"],
        ["duplicate", "", "", "of no operation", ""],
    ]
    assert page.tables["allowed"][1:] == [["int-send-skip", "1.020", "orders-0", "a gap", "5"]]
    assert "duplicate: 2 · lost-write: 1" in page.text
    assert "nobody read to the end" in page.text


def test_the_numbers_are_those_of_the_run(page: Page) -> None:
    """The report's counts, latencies and longest acknowledgment gap match the known values of the example run."""
    assert number(page, "operations") == ("40", "in 9.5 s")
    assert number(page, "records acknowledged") == ("34", "4 a second")
    assert number(page, "records refused") == ("0", "and 6 unknown")
    assert number(page, "records read")[0] == "60"
    assert number(page, "latency of sends, p50") == ("10.0 ms", "p99 10.0 ms")
    assert number(page, "longest silence") == ("2.00 s", "from 2.0 s")
    assert page.tips()["longest-silence"] == "no acknowledgment from 2.010 s to 4.010 s"
    assert "longest silence 2.00 s" in page.labels()
    assert page.tables["operations"] == [
        ["operation", "ok", "fail", "unknown"],
        ["poll", "20", "0", "0"],
        ["send", "17", "0", "3"],
    ]


def test_the_fault_table_shows_the_longest_acknowledgment_gap_of_each_fault(page: Page) -> None:
    assert page.tables["faults"][1:] == [
        ["kill node 1", "2.00", "3.50", "1.50", "2.00"],
        ["pause node 2", "5.00", "5.00", "0.00", "0.50"],
        ["kill node 1", "7.00", "8.00", "1.00", "0.50"],
    ]


@pytest.mark.extended
def test_a_clean_run_says_so(tmp_path: Path) -> None:
    """The report of a run without faults or anomalies says "no anomalies", and has no markers, lanes or anomaly table."""
    page = written(tmp_path, CLEAN, run())
    assert '<span class="verdict">no anomalies</span>' in page.text
    assert set(page.tips()) == {"longest-silence"}
    assert set(page.tables) == {"operations"}
    assert "Faults" not in page.labels()


@pytest.mark.extended
def test_a_single_anomaly_is_shown_in_the_headline(tmp_path: Path) -> None:
    """The report's headline marks a run with a single anomaly as broken."""
    page = written(tmp_path, Verdict(anomalies=BROKEN.anomalies[:1]), run())
    assert '<span class="verdict broken">1 anomaly</span>' in page.text


@pytest.mark.extended
@pytest.mark.parametrize("operations", [[], [Operation(1, "assign", 3.0, None, Outcome.UNKNOWN, keys=("orders-0",))]])
@pytest.mark.slow
def test_a_run_without_records_has_a_report_too(tmp_path: Path, operations: list[Operation]) -> None:
    """The report of a run without records shows dashes for the statistics that cannot be computed."""
    page = written(tmp_path, CLEAN, operations)
    assert number(page, "latency of sends, p50") == ("–", "p99 –")
    assert number(page, "longest silence")[0] == "–"


@pytest.mark.extended
@pytest.mark.slow
def test_a_large_report_is_truncated_and_counts_what_it_omits(tmp_path: Path) -> None:
    """Nearby anomalies share one marker, and long tables and lane lists are truncated with a note about the rest."""
    anomalies = tuple(Anomaly("duplicate", "orders-0", "again", tuple(range(20))) for _ in range(700))
    bands = [Band(f"fault {index}", index * 0.1, index * 0.1) for index in range(60)]
    page = written(tmp_path, Verdict(anomalies=anomalies), run(), bands)
    assert page.tips()["anomaly-duplicate-0"] == "duplicate at 4.520 s and 699 more close by"
    assert len(page.tables["anomalies"]) == 1 + 500
    assert "and 200 more" in page.text
    assert page.tables["anomalies"][1][4] == "0, 1, 2, 3, 4, 5, 6, 7 and 12 more"
    assert len([label for label in page.labels() if label.startswith("fault ")]) == 23
    assert "other faults" in page.labels()
    assert len([name for name in page.tips() if name.startswith("band-")]) == 60


@pytest.mark.extended
@pytest.mark.slow
def test_the_same_run_makes_the_same_page(page: Page, tmp_path: Path) -> None:
    """The HTML report is deterministic: it contains no date and no random ids."""
    assert written(tmp_path, BROKEN, run(), BANDS).text == page.text


@pytest.mark.extended
@pytest.mark.slow
def test_a_png_suffix_selects_a_png_report(tmp_path: Path) -> None:
    """A report path that ends in .png, in any letter case, gets a PNG image that is 1,800 pixels wide."""
    path = tmp_path / "report.PNG"
    write_report(path, run(), BANDS, BROKEN, title="A run")
    content = path.read_bytes()
    assert content.startswith(b"\x89PNG")
    assert int.from_bytes(content[16:20], "big") == 1800


@pytest.mark.parametrize("name", ["report.pdf", "report"])
def test_another_suffix_is_refused(tmp_path: Path, name: str) -> None:
    """A report path that ends in neither .html nor .png is refused before any file is written."""
    with pytest.raises(ReportError, match=r"\.html or a \.png"):
        write_report(tmp_path / name, run(), BANDS, CLEAN, title="A run")
    assert list(tmp_path.iterdir()) == []


def test_without_matplotlib_the_error_says_what_to_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Requesting a report without matplotlib raises an error with the install command; only reports need that package."""
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    with pytest.raises(ReportError, match="pip install matplotlib"):
        ensure_possible(tmp_path / "report.html")
