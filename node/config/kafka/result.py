"""What the translation of Kafka's settings produces."""

from collections import defaultdict
from dataclasses import dataclass, field

from .given import Given


@dataclass(slots=True)
class Translation:
    """The node's settings that stand for Kafka's, and what the user should know about them. The steps fill it in turn."""

    settings: dict[str, str] = field(default_factory=dict, repr=False)  # by the names of `NodeConfig`
    sources: dict[str, str] = field(default_factory=dict)  # for error messages: where each of them comes from
    first_users: list[str] = field(default_factory=list, repr=False)  # in the form of `format --add-scram`
    zookeeper: Given | None = None  # of a broker without voters, which assumes that it is alone
    data_dir: str = ""  # also if the node's own settings name it
    own_listener: str = ""  # the listener whose advertised address the node's machine can reach
    notes: list[str] = field(default_factory=list)
    without_meaning: defaultdict[str, list[str]] = field(default_factory=lambda: defaultdict(list))  # sources by reason

    def set(self, name: str, value: object, given: Given | None = None) -> None:
        self.settings[name] = str(value)
        if given is not None:
            self.sources[name] = given.source

    def skip(self, given: Given | None, reason: str) -> None:
        """Record that a setting has no meaning here, if it is given."""
        if given is not None:
            self.without_meaning[reason].append(given.source)

    @property
    def messages(self) -> list[str]:
        """The lines for the node's log. They name each setting without a meaning once, and show no value."""
        skipped = [f"no meaning here, because {reason}: {', '.join(names)}" for reason, names in self.without_meaning.items()]
        return [*self.notes, *skipped]
