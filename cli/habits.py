"""What users of Kafka's scripts, rpk, kafkactl and kcat type.

A spelling that means exactly the same here is translated; for others, see hints.py.
"""

import click

from quorumlog.cli.names import GroupArgument, TopicArgument

ARGUMENTS = {"--topic": TopicArgument, "-t": TopicArgument, "--group": GroupArgument, "-g": GroupArgument}
OPTIONS = {
    **dict.fromkeys(("--bootstrap-servers", "--broker-list", "--brokers"), "--bootstrap-server"),
    **dict.fromkeys(("--consumer.config", "--producer.config"), "--command-config"),
    **dict.fromkeys(("--consumer-property", "--producer-property", "--command-property"), "-X"),
    "--max-messages": "--max",
    **dict.fromkeys(("-r", "--replicas"), "--replication-factor"),
    **dict.fromkeys(("-c", "--config", "--topic-config"), "--set"),
    "--delete-config": "--delete",
    "-t": "--topic",
    "-g": "--group",
}
OPTIONS_OF_COMMANDS = {("groups", "reset"): {"--execute": "--yes"}}
COMMANDS = {("groups", "reset-offsets"): "reset"}
OUTPUTS = ("table", "json", "yaml")  # after -o, any other word is an offset, as in kcat
ACTIONS = ("--list", "--describe", "--create", "--alter", "--delete")
SECURE_PROTOCOLS = ("SSL", "SASL_PLAINTEXT", "SASL_SSL")


def with_our_options(group: click.Group, command: click.Command, words: list[str]) -> list[str]:
    """Translate the options of Kafka's scripts in the words after a command. Its own options and their values are unchanged."""
    options = [parameter for parameter in command.params if isinstance(parameter, click.Option)]
    own = {name: option for option in options for name in option.opts}
    habits = OPTIONS | OPTIONS_OF_COMMANDS.get((str(group.name), str(command.name)), {})
    as_arguments = {name for name, kind in ARGUMENTS.items() if any(isinstance(parameter, kind) for parameter in command.params)}
    arguments: list[str] = []
    translated: list[str] = []
    rest = list(words)
    while rest and rest[0] != "--":
        word = rest.pop(0)
        name, equals, value = word.partition("=")
        if name in own:
            translated.append(word)
            is_value_optional = (own[name].metavar or "").startswith("[")
            if rest and not (equals or own[name].is_flag or is_value_optional):
                translated.append(rest.pop(0))
        elif habits.get(name) in own:
            rest[:0] = [habits[name], value] if equals else [habits[name]]
        elif word == "-o" and "--output" in own and rest and rest[0] in OUTPUTS:
            rest.insert(0, "--output")
        elif word.startswith("-o") and "--output" in own and word[2:].removeprefix("=") in OUTPUTS:
            translated += ["--output", word[2:].removeprefix("=")]
        elif word == "--from-beginning" and "--from" in own:
            translated += ["--from", "beginning"]
        elif name in as_arguments and equals and not value.startswith("-"):
            arguments.append(value)
        elif word in as_arguments and rest and not rest[0].startswith("-"):
            arguments.append(rest.pop(0))
        else:
            translated.append(word)
    return [*arguments, *translated, *rest]


def with_action_first(group: click.Group, words: list[str]) -> list[str]:
    """Translate the words after a group of commands if they name the command as an option, as in `--topic a --describe`."""
    actions = [word for word in words if word in ACTIONS]
    if len(actions) != 1 or not words[0].startswith("-") or actions[0][2:] not in group.commands:
        return words
    return [actions[0][2:], *(word for word in words if word not in actions)]


def without_protocol(address: str) -> str:
    """Remove PLAINTEXT:// from an address. Raises BadParameter for a secure protocol, which must not be dropped silently."""
    protocol, separator, rest = address.partition("://")
    protocol = protocol.upper()
    if separator and protocol in SECURE_PROTOCOLS:
        raise click.BadParameter(
            f"write the address without {protocol}://, and name the protocol in the client properties, "
            f"as with -X security.protocol={protocol}"
        )
    return rest if separator and protocol.startswith("PLAINTEXT") else address
