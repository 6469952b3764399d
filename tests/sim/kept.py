"""Saves and loads failing simulation plans in `tests/sim/plans`, for use as regression tests.

A seed alone is not enough, because its plan changes with the generator.

A file is JSON with one fault or operation per line, and omits fields with default values:

    {"why": what the plan showed, "plan": the fields of `Plan`}
"""

import json
from collections.abc import Mapping
from dataclasses import MISSING, fields, is_dataclass, replace
from pathlib import Path
from types import UnionType
from typing import Any, get_args, get_origin, get_type_hints

from tests.sim.plan import Plan
from tests.sim.run import Result, run_plan

PLANS = Path(__file__).parent / "plans"


def keep(plan: Plan, name: str, why: str) -> Path:
    """Save the plan as a regression test called `name`, and return the path of its file."""
    PLANS.mkdir(exist_ok=True)
    path = PLANS / f"{name}.json"
    path.write_text(_in_lines({"why": why, "plan": _without_defaults(plan)}) + "\n", encoding="utf-8")
    return path


def load(name: str) -> Plan:
    """Load the saved simulation plan called `name`."""
    plan: Plan = _read(Plan, json.loads((PLANS / f"{name}.json").read_text(encoding="utf-8"))["plan"])
    return plan


def names() -> list[str]:
    return sorted(path.stem for path in PLANS.glob("*.json"))


def run_kept(name: str) -> Result:
    """Run the saved simulation plan called `name`, and return its result."""
    return replace(run_plan(load(name)), again=f"python -m tests.sim again {name}")


def _read(kind: Any, value: Any) -> Any:
    """Convert a decoded JSON value to the type `kind`, rebuilding dataclasses and tuples."""
    if is_dataclass(kind):
        types = get_type_hints(kind)
        return kind(**{name: _read(types[name], item) for name, item in value.items()})  # type: ignore[operator]
    if get_origin(kind) is tuple:
        return tuple(_read(get_args(kind)[0], item) for item in value)  # their items are of one type
    if get_origin(kind) is UnionType:  # `... | None`
        return _read(get_args(kind)[0], value)
    return value


def _without_defaults(value: Any) -> Any:
    """Convert dataclasses to JSON values recursively, omitting the fields that have their default value."""
    if is_dataclass(value):
        return {
            field.name: _without_defaults(getattr(value, field.name))
            for field in fields(value)
            if getattr(value, field.name) != (field.default if field.default_factory is MISSING else field.default_factory())
        }
    if isinstance(value, Mapping):
        return {key: _without_defaults(item) for key, item in value.items()}
    return [_without_defaults(item) for item in value] if isinstance(value, tuple) else value


def _in_lines(value: Any, indent: str = "") -> str:
    """Format `value` as JSON, with each innermost object on a line of its own."""
    if isinstance(value, dict) and any(isinstance(item, dict) or _has_objects(item) for item in value.values()):
        begin, end, lines = "{", "}", [f"{json.dumps(key)}: {_in_lines(item, indent + ' ')}" for key, item in value.items()]
    elif _has_objects(value):
        begin, end, lines = "[", "]", [json.dumps(item) for item in value]
    else:
        return json.dumps(value)
    return f"{begin}\n" + ",\n".join(f"{indent} {line}" for line in lines) + f"\n{indent}{end}"


def _has_objects(value: Any) -> bool:
    return isinstance(value, list) and any(isinstance(item, dict) for item in value)
