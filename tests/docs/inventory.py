"""Lists all code blocks of `docs/`, and decides by the rules in `pages.toml` which are run and which are skipped."""

import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from markdown_it import MarkdownIt

from tests.docs.blocks import ROOT

DOCS = ROOT / "docs"
RULES = tomllib.loads(Path(__file__).with_name("pages.toml").read_text(encoding="utf-8"))
PAGES = sorted(path.relative_to(DOCS).as_posix() for path in DOCS.rglob("*.md"))
RUN, UNKNOWN = "run", "no rule of tests/docs/pages.toml applies"
RUNNABLE = re.compile(r"(quorumlog|celery|python -c|curl|echo|eval|export|kcat|kafka-[\w-]+\.sh) ")


@dataclass(frozen=True, slots=True)
class Plan:
    """The rules from `pages.toml` for running one documentation page: its setup, skipped commands and replacements."""

    setup: str = "cluster"
    database: str = ""
    blocks: Mapping[str, str] = field(default_factory=dict)
    skip: Mapping[str, str] = field(default_factory=dict)
    before: Mapping[str, str] = field(default_factory=dict)
    replace: Mapping[str, str] = field(default_factory=dict)
    through: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Step:
    """One shell command of a documentation page, or one entire code block in another language.

    `fate` is RUN, the path of another test that runs the code, or the reason for skipping it.
    """

    line: int
    language: str
    code: str
    fate: str


@dataclass(frozen=True, slots=True)
class Part:
    """A section of a documentation page whose code blocks run in the same shell, with its rules."""

    plan: Plan
    blocks: list[list[Step]]


def parts_of(page: str) -> list[Part]:
    """Split a documentation page into parts, at each heading that has its own table in `pages.toml`."""
    tables, lines = RULES["pages"], (DOCS / page).read_text(encoding="utf-8").splitlines(keepends=True)
    plans = {0: Plan(**tables.get(page) or tables.get(f"{Path(page).parent}/", {}))}
    for index, line in enumerate(lines):
        if line.startswith("## ") and (name := f"{page}#{line[3:].strip()}") in tables:
            plans[index] = Plan(**tables[name])
    texts = ("\n" * start + "".join(lines[start:end]) for start, end in pairwise([*plans, len(lines)]))  # keeps line numbers
    return [Part(plan, blocks_in(text, plan)) for plan, text in zip(plans.values(), texts, strict=True)]


def blocks_of(page: str) -> list[list[Step]]:
    return [block for part in parts_of(page) for block in part.blocks]


def blocks_in(text: str, plan: Plan) -> list[list[Step]]:
    """Return the steps of each fenced or indented code block in Markdown text, including blocks inside lists."""
    tokens = [token for token in MarkdownIt().disable("inline").parse(text) if token.type in ("fence", "code_block")]
    return [_steps(block.map[0] + 1 + (block.type == "fence"), block.info, block.content, plan) for block in tokens if block.map]


def _steps(line: int, language: str, code: str, plan: Plan) -> list[Step]:
    fate = chosen(plan.blocks, f"```{language}\n{code}") or RULES["languages"].get(language)
    if fate or language not in ("", "sh"):
        return [Step(line, language, code, fate or UNKNOWN)]
    commands = re.finditer(r"^ *([^#\s](?:.*\\\n)*.*)", code, re.MULTILINE)
    return [Step(line + code.count("\n", 0, command.start()), "sh", command[1], _fate(command[1], plan)) for command in commands]


def _fate(command: str, plan: Plan) -> str:
    if reason := chosen(plan.skip, command):
        return reason
    code = re.sub(r"^([A-Z_]+=\S+ )+", "", replaced(command, plan))
    reasons = (str(reason) for start, reason in RULES["programs"].items() if re.search(rf"(^|&& )({start}) ", f"{code} "))
    return next(reasons, RUN if RUNNABLE.match(code) else UNKNOWN)


def chosen(rules: Mapping[str, str], code: str) -> str:
    """Return the value of the first rule whose key occurs in the code, or an empty string."""
    return next((value for text, value in rules.items() if text in code), "")


def replaced(code: str, plan: Plan) -> str:
    for old, new in plan.replace.items():
        code = code.replace(old, new)
    return code
