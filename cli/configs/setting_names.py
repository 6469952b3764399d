"""What is said of a setting that does not exist: the name that is most like it, and all names.

The server says it too, but librdkafka cuts what it says at 512 bytes.
"""

import difflib
from collections.abc import Collection, Iterable, Mapping

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.python_client import with_retries

KNOWN = "known are "  # after it the server lists all names


def refuse_unknown(kind: str, given: Iterable[str], known: Collection[str]) -> None:
    """Raises ClickException for the first given name that is not known."""
    for name in given:
        if known and name not in known:
            names = "\n".join(f"  {one}" for one in sorted(known))
            raise click.ClickException(f"{no_such(kind, name, known)}\nThere are:\n{names}")


def no_such(kind: str, name: str, known: Collection[str]) -> str:
    """The sentence for one unknown name."""
    nearest = difflib.get_close_matches(name, sorted(known), n=1)
    return f"{kind}s have no setting {name!r}{f'; did you mean {nearest[0]!r}?' if nearest else ''}"


def names_for_new_topic(bootstrap_servers: Servers, topic: str, settings: Mapping[str, str]) -> set[str]:
    """The names that the server lists when it refuses these settings; empty if it refuses them for another reason."""
    answer = with_retries(
        bootstrap_servers,
        lambda client: client.create_topics({topic: {"configs": dict(settings)}}, validate_only=True, raise_errors=False),
    )
    _, _, names = (answer["topics"][0]["error_message"] or "").partition(KNOWN)
    return {name.strip() for name in names.split(",") if name.strip()}
