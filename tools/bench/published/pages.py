"""Render everything that shows figures from the data file. A page marks each generated part with two comments."""

import re
import subprocess
import sys
from pathlib import Path

from tools.bench import plot
from tools.bench.published import costs, rows
from tools.bench.published.data import Data
from tools.bench.targets import KAFKA

ROOT = Path(__file__).resolve().parents[3]
DATA, PLOT, MODULE = "docs/benchmarks/figures.json", "docs/benchmarks/ratios.svg", "admin/measured.py"
PAGE, README, CAPACITY = "docs/benchmarks.md", "README.md", "docs/reference/capacity.md"
DETAILS = "docs/development/figures.md"
PARTS = {
    README: {"headlines": rows.headlines},
    PAGE: {"table": rows.main_table, "machine": rows.hardware_and_versions},
    DETAILS: {"table": rows.table_of_the_rest, "machine": rows.machine, "costs": rows.costs},
}
EXAMPLE = "capacity --rate 50MB/s --partitions 3000 --replication-factor 3 --retention 7d"


def texts(data: Data) -> dict[str, str]:
    """The repository's text files as the data make them. Raises MissingFigureError."""
    found = {MODULE: costs.module_text(data)}
    for name, parts in PARTS.items():
        found[name] = (ROOT / name).read_text(encoding="utf-8")
        for part, text_of in parts.items():
            found[name] = replaced(found[name], part, text_of(data))
    return found


def replaced(page: str, part: str, text: str) -> str:
    begin, end = f"<!-- make figures: {part} -->", "<!-- end -->"
    new, count = re.subn(f"{begin}.*?{end}", lambda _: f"{begin}\n\n{text}\n\n{end}", page, flags=re.DOTALL)
    if count != 1:
        raise ValueError(f"the page needs exactly one {begin} with its {end}")
    return new


def render(root: Path) -> list[Path]:
    """Read the data file below `root`, and write the files there. Returns their paths."""
    data = Data.load(root / DATA)
    found = texts(data)
    for name, text in found.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text, encoding="utf-8")
    capacity = replaced((ROOT / CAPACITY).read_text(encoding="utf-8"), "example", _example())
    (root / CAPACITY).parent.mkdir(exist_ok=True)
    (root / CAPACITY).write_text(capacity, encoding="utf-8")
    compared = {key: label for key, label in rows.labels(data).items() if data.figures.ratio(key, KAFKA)}
    plot.draw_panels(data.figures, KAFKA, {"Times better than Kafka": compared}, root / PLOT)
    return [root / name for name in (*found, CAPACITY, PLOT)]


def _example() -> str:
    """A new process prints it, so that it has the constants that were just written."""
    command = [sys.executable, "-c", "from quorumlog.cli.main import main; main()", *EXAMPLE.split()]
    printed = subprocess.check_output(command, encoding="utf-8", timeout=120)
    return "\n".join(["```", f"$ quorumlog {EXAMPLE}", *(line.rstrip() for line in printed.splitlines()), "```"])
