"""Hints after an unknown command or option, or a wrong number of arguments.

A hint comes from a table of meanings, or corrects one slip of the fingers. A name that only looks similar is never suggested,
because it can do something else: `recover` for `create`, or `drain` for `undrain`.
"""

from collections.abc import Collection

# Words after `quorumlog` that are no command -> the command that does this.
MEANINGS = {
    **dict.fromkeys(("status", "info", "cluster info"), "`quorumlog cluster status`"),
    **dict.fromkeys(("health", "ping"), "`quorumlog cluster health`"),
    **dict.fromkeys(("broker", "brokers", "get brokers", "list brokers", "describe broker"), "`quorumlog nodes list`"),
    **dict.fromkeys(("lag", "consumers", "consumer-groups", "groups lag"), "`quorumlog groups list`"),
    **dict.fromkeys(("up", "start", "cluster start"), "`quorumlog local up` for a cluster on this machine"),
    **dict.fromkeys(("down", "stop", "cluster stop"), "`quorumlog local down` for a cluster on this machine"),
    **dict.fromkeys(("send", "publish", "write", "console-producer", "topics produce"), "`quorumlog produce TOPIC`"),
    **dict.fromkeys(("read", "subscribe", "console-consumer", "topics consume"), "`quorumlog consume TOPIC`"),
    **dict.fromkeys(("ui", "web", "dashboard"), "`quorumlog console`"),
    **dict.fromkeys(("topics empty", "topics purge", "topics truncate"), "`quorumlog topics delete-records TOPIC --before end`"),
    "consumer-groups describe": "`quorumlog groups describe GROUP`",
    "consumer-groups delete": "`quorumlog groups delete GROUP`",
    "consumer-groups reset-offsets": "`quorumlog groups reset GROUP --topic TOPIC --to earliest`",
    "get consumer-groups": "`quorumlog groups list`",
    "groups seek": "`quorumlog groups reset GROUP --topic TOPIC --to earliest`",
    "local stop": "`quorumlog local kill 1 --signal TERM` for node 1, or `quorumlog local down` for all nodes",
    "local restart": "`quorumlog local kill 1 --signal TERM` and then `quorumlog local start 1` for node 1. "
    "For all nodes, use `quorumlog local down` and then `quorumlog local up`",
    **dict.fromkeys(
        ("bench", "benchmark", "load", "load-test", "perf", "perf-test", "producer-perf-test", "consumer-perf-test"),
        "`time seq 1000000 | quorumlog produce TOPIC`, Kafka's kafka-producer-perf-test, or `quorumlog chaos` for faults",
    ),
    "delete-records": "`quorumlog topics delete-records TOPIC --before OFFSET`",
    **dict.fromkeys(
        ("topics add-partitions", "topics partitions"), "`quorumlog topics grow TOPIC COUNT`, where COUNT is the new total"
    ),
    "features downgrade": "a backup from before the upgrade, because a level never falls",
    "configs use-context": "`quorumlog profile use NAME`",
}
VERBS = {
    "ls": ("list",),
    "status": ("describe",),
    "describe": ("status",),
    **dict.fromkeys(("get", "show", "info"), ("list", "describe")),
    **dict.fromkeys(("add", "new"), ("create",)),
    **dict.fromkeys(("rm", "remove", "drop"), ("delete",)),
    **dict.fromkeys(("edit", "update", "set"), ("alter",)),
}
RESET_MODES = "--dry-run previews the reset, and --yes makes it"
TOPIC_NAMES = "quorumlog topics list --output json | jq -r '.[].name'"
DELETE_MATCHING = f"`for name in $({TOPIC_NAMES} | grep '^test-'); do quorumlog topics delete $name; done`"
# Options of Kafka's scripts, by the command in which users try them -> what to use.
KAFKAS_OPTIONS = {
    "topics alter --add-config": "--set",
    "topics alter --partitions": "`quorumlog topics grow TOPIC COUNT`",
    **dict.fromkeys(("topics delete --regex", "topics delete -r"), DELETE_MATCHING),
    "topics describe --under-replicated-partitions": "`quorumlog cluster health`",
    "topics describe --unavailable-partitions": "`quorumlog cluster health`",
    "configs alter --add-config": "--set",
    **{
        f"configs {verb} --{option}": f"the kind and the name as arguments, as in `{example}`"
        for verb, example in (("alter", "configs alter topic orders"), ("describe", "configs describe topic orders"))
        for option in ("entity-type", "entity-name", "topic", "group", "broker")
    },
    **{f"consume {option}": "--max" for option in ("-n", "-c", "--num", "--count")},
    **dict.fromkeys(("consume --offset", "consume -o"), "--from for an offset, or --format for the form of the output"),
    "consume --tail": "`quorumlog tail TOPIC -n 10`",
    "consume -f": "--format, such as --format '{key}: {value}'",
    "produce -K": "--key-separator",
    "consume --include": "--regex",
    "consume --timeout-ms": "--timeout, which takes seconds",
    "consume --property": "--format, such as --format '{key}: {value}'",
    "consume --isolation-level": "-X isolation.level=LEVEL",
    "tail --from-beginning": "`quorumlog consume TOPIC`",
    "produce --property": "--key-separator for lines with keys, and --header for headers",
    "produce --compression-codec": "--compression",
    "produce --request-required-acks": "--acks",
    "groups describe --all-groups": "`quorumlog groups list`",
    "groups --reset-offsets": f"`quorumlog groups reset GROUP --topic TOPIC --to earliest`. {RESET_MODES}",
    "groups reset --shift-by": f"--to +N or --to -N. {RESET_MODES}",
    **{f"groups reset --to-{goal}": f"--to. {RESET_MODES}" for goal in ("datetime", "earliest", "latest", "offset")},
}


def command_hint(path: list[str], word: str, names: Collection[str], following: Collection[str] = ()) -> str:
    """Return the sentence for a word that is none of the `names` of the commands in the group at `path`."""
    word = word.lower()
    for action in following:
        if meaning := MEANINGS.get(" ".join([*path, word, action.removeprefix("--")])):
            return f"Use {meaning}."
    if meaning := MEANINGS.get(" ".join([*path, word])):
        return f"Use {meaning}."
    meant = [verb for verb in VERBS.get(word, ()) if verb in names]
    meant = meant or [name for name in names if is_slip(word, name) or is_slip(f"{word}s", name)]
    if meant:
        return _question(meant)
    if path:
        return f"The commands are: {', '.join(names)}."
    return "Most commands are a noun and a verb, such as `quorumlog topics list`."


def option_hint(path: list[str], option: str, names: Collection[str]) -> str:
    """Return the sentence for an option that is none of the `names` of the command at `path`, or an empty text."""
    if equivalent := KAFKAS_OPTIONS.get(" ".join([*path, option])):
        return f"Use {equivalent}."
    if option in ("-o", "--format") and "--output" in names:
        return "Use --output."
    meant = [name for name in names if is_slip(option.lstrip("-"), name.lstrip("-")) or name.startswith(f"{option}-")]
    return _question(meant) if meant else ""


def is_slip(typed: str, name: str) -> bool:
    """Return whether a word is the name with two neighbours swapped, or with one letter missing, added or wrong.

    Another first letter, or another letter in a short word, usually makes another word: `stop` and `top`, `lag` and `log`.
    """
    same = next((index for index, (left, right) in enumerate(zip(typed, name, strict=False)) if left != right), None)
    same = min(len(typed), len(name)) if same is None else same
    typed_rest, name_rest = typed[same:], name[same:]
    if typed_rest[:2][::-1] + typed_rest[2:] == name_rest:
        return True
    if same == 0 or len(name) < 4:
        return False
    return typed_rest[1:] == name_rest or typed_rest == name_rest[1:] or (len(name) > 4 and typed_rest[1:] == name_rest[1:])


def _question(names: list[str]) -> str:
    return f"Did you mean {' or '.join(map(repr, names))}?"
