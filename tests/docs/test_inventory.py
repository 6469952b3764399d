"""Tests that every code block of `docs/` is either run by `make pages` or skipped for a stated reason."""

from tests.docs.blocks import ROOT
from tests.docs.inventory import DOCS, PAGES, RULES, RUN, UNKNOWN, Plan, blocks_in, blocks_of, parts_of


def test_each_block_is_accounted_for() -> None:
    steps = [(page, step) for page in PAGES for block in blocks_of(page) for step in block]
    assert [f"{page}:{step.line}" for page, step in steps if step.fate == UNKNOWN] == [], UNKNOWN
    assert [step.fate for _, step in steps if step.fate.startswith("tests/") and not (ROOT / step.fate).exists()] == []


def test_no_rule_is_out_of_date() -> None:
    for name, table in RULES["pages"].items():
        path, _, heading = name.partition("#")
        text = "".join((DOCS / page).read_text(encoding="utf-8") for page in PAGES if page.startswith(path))
        text = text.partition(f"\n## {heading}\n")[2] if heading else text
        keys = [key for rules in table.values() if isinstance(rules, dict) for key in rules]
        assert text and [key for key in keys if key not in text] == [], name


def test_a_section_with_a_table_has_a_shell_of_its_own() -> None:
    lines = (DOCS / "operations" / "nodes.md").read_text(encoding="utf-8").splitlines()
    adding, removing, *_ = parts_of("operations/nodes.md")
    assert adding.plan.setup != removing.plan.setup
    assert adding.blocks[-1][-1].line < lines.index("## Remove a node") < removing.blocks[0][0].line
    assert [step for block in removing.blocks for step in block if lines[step.line - 1].strip() != step.code] == []


def test_only_known_programs_are_run() -> None:
    lines = ["quorumlog a \\", "  --b", "# comment", "quorumlog a && docker ps", "A=1 kubectl get", "rm -r /"]
    [block] = blocks_in("1. A step:\n\n" + "".join(f"       {line}\n" for line in lines), Plan())
    assert [(step.line, step.fate) for step in block] == [(3, RUN), (6, "needs Docker"), (7, "needs Kubernetes"), (8, UNKNOWN)]
