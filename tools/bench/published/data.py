"""The data file: the conditions of each run, and each value that the runs measured."""

import json
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from tools.bench.figures import OURS, Figures, Key


class MissingFigureError(Exception):
    """The data lack a figure without which nothing can be rendered."""


@dataclass(frozen=True, slots=True)
class Data:
    runs: list[dict[str, Any]]  # of each: report.circumstances, its "failures", and the "workloads" whose figures it gave
    figures: Figures

    @classmethod
    def load(cls, path: Path) -> Data:
        content = json.loads(path.read_text(encoding="utf-8"))
        return cls(content["runs"], Figures.from_json(content["figures"]))

    def with_run(self, conditions: dict[str, Any], figures: Figures) -> Data:
        """The run replaces the figures and failures of its workloads. All other figures keep the conditions of their runs."""
        replaced, runs = conditions["workloads"], []
        for run in self.runs:
            if workloads := [workload for workload in run["workloads"] if workload not in replaced]:
                failures = [failure for failure in run["failures"] if failure.split(",")[0] in workloads]
                runs.append(run | {"workloads": workloads, "failures": failures})
        kept = [one for one in self.figures.measured if one.workload not in replaced]
        return Data([*runs, conditions], Figures(kept + figures.measured))

    def conditions(self, workload: str) -> dict[str, Any]:
        """Those of the run that measured the workload. Empty if none did."""
        return next((run for run in self.runs if workload in run["workloads"]), {})

    def save(self, path: Path) -> None:
        """Replace the file in one step. It has one line for each value."""
        runs = "\n }, {\n".join(",\n".join(f"  {json.dumps(name)}: {json.dumps(run[name])}" for name in run) for run in self.runs)
        values = ",\n".join(f"  {json.dumps(one | {'value': round(one['value'], 4)})}" for one in self.figures.as_json())
        path.parent.mkdir(parents=True, exist_ok=True)
        new = path.with_suffix(".new")
        new.write_text(f'{{\n "runs": [{{\n{runs}\n }}],\n "figures": [\n{values}\n ]\n}}\n', encoding="utf-8")
        new.replace(path)

    def key(self, workload: str, case: str, what: str) -> Key | None:
        """The key of a figure that quorumlog has. A star in `case` stands for a size."""
        keys = (key for key in self.figures.lines() if (key[0], key[2]) == (workload, what) and fnmatchcase(key[1], case))
        return next((key for key in keys if self.figures.values(key, OURS)), None)

    def median(self, workload: str, case: str, what: str) -> float:
        """The median of quorumlog. Raises MissingFigureError."""
        key = self.key(workload, case, what)
        median = self.figures.median(key, OURS) if key else None
        if median is None:
            raise MissingFigureError(f'the data lack "{case}: {what}"; `make figures ARGS="--only {workload}"` adds it')
        return median
