"""Turns findings about loss into a refusal, unless the user has accepted them.

An action collects a sentence for each loss that it foresees, and calls `require_consent` before its first change. If a loss shows
only during the work, the action finishes the rest, and calls it last. The commands accept findings in one of two ways:

--yes           the user has asked for the change that causes them, such as a shorter retention; a terminal asks instead
--allow-loss    the action cannot do what its name promises, such as a promotion that leaves a group behind
"""

from collections.abc import Sequence

from .errors import InvalidInput

YES, ALLOW_LOSS = "--yes", "--allow-loss"
UNCHANGED = "nothing was changed"


class ConsentNeeded(InvalidInput):
    """An action has `findings` that the user has not accepted. `outcome` says what has happened instead."""

    def __init__(self, findings: Sequence[str], *, outcome: str = UNCHANGED, option: str = ALLOW_LOSS) -> None:
        super().__init__(f"{outcome}; {option} accepts the following:")
        self.findings = findings
        self.outcome = outcome
        self.details = [f"- {finding}" for finding in findings]


def require_consent(findings: Sequence[str], *, is_given: bool, outcome: str = UNCHANGED, option: str = ALLOW_LOSS) -> None:
    """Raise ConsentNeeded if there are findings, unless the consent is given."""
    if findings and not is_given:
        raise ConsentNeeded(findings, outcome=outcome, option=option)
