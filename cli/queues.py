"""`quorumlog queues`: job queues, and the locks of share groups."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import click

from quorumlog.admin import Admin, Servers, TopicPartition, previews
from quorumlog.admin.delays import ENABLE
from quorumlog.admin.errors import AdminError
from quorumlog.admin.json_values import plain
from quorumlog.admin.queues import Queue
from quorumlog.admin.units import age, duration_ms
from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.dependents import warn_of_dependents
from quorumlog.cli.names import topic_names
from quorumlog.cli.options import (
    admin_of,
    admin_option,
    bootstrap_option,
    click_type_from,
    confirm_action,
    parse_record_position,
    removal_options,
    will_ask,
)
from quorumlog.cli.output import output_option, print_result, print_rows, watch_option
from quorumlog.cli.progress import notify

name_argument = click.argument("name")
DURATION: dict[str, Any] = {"type": click_type_from(duration_ms), "metavar": "DURATION"}
COUNT: dict[str, Any] = {"type": click.IntRange(1, 10_000), "default": 1}


@click.group(cls=AliasedGroup)
def queues() -> None:
    """Create, pause and purge job queues, show their jobs, and release locks.

    A queue is a topic, a share group of the same name, and a dead-letter topic.
    """


@queues.command()
@name_argument
@click.option(
    "--job-timeout",
    "job_timeout_ms",
    default="15m",
    help="Time after which an unfinished attempt counts as failed: 15s to 1h. Our Python workers and Celery extend it while a "
    "job runs.  [default: 15m]",
    **DURATION,
)
@click.option(
    "--attempts",
    type=click.IntRange(2, 25),
    help="Number of attempts before a job goes to the dead-letter topic.  [default: 10]",
)
@click.option(
    "--backoff",
    "backoff_ms",
    help="Delay before the second attempt. It doubles with each further attempt, up to 5m.  [default: 2s]",
    **DURATION,
)
@click.option("--jobs-per-worker", help="How many jobs a worker holds at a time.  [default: 1]", **COUNT)
@click.option("--ordered", "is_ordered", is_flag=True, help="Run a job only when the earlier ones with its key are finished.")
@click.option("--partitions", help="Number of partitions. It does not limit the number of workers.  [default: 1]", **COUNT)
@click.option(
    "--retention",
    "retention_ms",
    help="Jobs older than this are deleted, even if they are unfinished. By default, only finished jobs are, after 14d.",
    **DURATION,
)
@click.option("--delays", "has_delays", is_flag=True, default=None, help="Give delays to an existing queue. A new one has them.")
@admin_option
@output_option
def create(name: str, admin: Admin, output: str, **options: Any) -> None:
    """Create the topic NAME, the share group NAME and the topic dlq.NAME. The command can be repeated.

    Workers and jobs may arrive first. An existing queue keeps its settings, but --ordered and --delays are switched on.

    Example: quorumlog queues create images --job-timeout 2m
    """
    dead_letter_topic = admin.queues.create(name, **options)
    print_result(
        output,
        {"name": name, "dead_letters": dead_letter_topic},
        f"queue {name} is ready; its dead-letter topic is {dead_letter_topic}",
    )


@queues.command("list")
@bootstrap_option
@output_option
@watch_option
def list_(bootstrap_servers: Servers, output: str) -> None:
    """List the queues, with their workers and jobs. Example: quorumlog queues list"""
    admin = admin_of(bootstrap_servers)
    all_queues = plain(admin.queues.all())
    rows = [queue | {"total_accepted": queue["accepted"], "total_dead": queue["dead"]} for queue in all_queues]
    print_rows(
        rows, output, ("name", "workers", "waiting", "running", "backing_off", "total_accepted", "total_dead"), data=all_queues
    )
    for queue in all_queues:
        if output == "table" and queue["is_paused"]:
            notify(f"queue {queue['name']} is paused")
        if output == "table" and queue["is_estimate"]:
            notify(f"queue {queue['name']} has a large backlog, so its number of waiting jobs is an upper bound")
        if output == "table" and queue["hung_workers"]:
            notify(f"workers of queue {queue['name']} hang; run `quorumlog groups explain {queue['name']}`")
        _mention_delays(admin, queue["name"], output)


@queues.command()
@name_argument
@bootstrap_option
@output_option
@watch_option
def describe(name: str, bootstrap_servers: Servers, output: str) -> None:
    """Count the jobs by their state, and list the running ones. Example: quorumlog queues describe images"""
    admin = admin_of(bootstrap_servers)
    queue = admin.queues.describe(name)
    locks = [f"job {lock.partition}:{lock.offset} has run for {age(lock.age_s)} on member {lock.member}" for lock in queue.locks]
    locks += [f"member {member} seems to hang: its job has exceeded the job timeout" for member in queue.hung_workers]
    print_result(output, plain(queue), *(f"{title + ':':<13}{text}" for title, text in _lines(queue).items()), *locks)
    _mention_delays(admin, name, output)


def _mention_delays(admin: Admin, name: str, output: str) -> None:
    """Point the user to `quorumlog delays list` if the queue's topic allows delayed jobs and the output is a table."""
    with suppress(AdminError):  # the user may not see the topic's settings
        if output == "table" and admin.configs.of_topic(name).get(ENABLE) == "true":
            notify(f"for jobs that are scheduled for later, run `quorumlog delays list {name}`")


@queues.command()
@name_argument
@admin_option
@output_option
def pause(name: str, admin: Admin, output: str) -> None:
    """Stop giving jobs to the workers. Running jobs continue, and new jobs wait. Example: quorumlog queues pause images"""
    admin.queues.pause(name)
    print_result(output, {"name": name, "result": "paused"}, f"paused queue {name}")


@queues.command()
@name_argument
@admin_option
@output_option
def resume(name: str, admin: Admin, output: str) -> None:
    """Give the jobs of a paused queue to its workers again. Example: quorumlog queues resume images"""
    admin.queues.resume(name)
    print_result(output, {"name": name, "result": "resumed"}, f"resumed queue {name}")


@queues.command()
@name_argument
@removal_options
@admin_option
@output_option
def purge(name: str, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Discard the jobs that wait, back off or are delayed. Running jobs and dead-letter records stay.

    Example: quorumlog queues purge images --dry-run
    """
    ends = admin.queues.ends(name) if will_ask(yes=yes) else None  # before the count, which must cover all jobs below them
    count = admin.queues.pending(name)
    queue = admin.queues.describe(name)
    result = {"name": name, "is_estimate": queue.is_estimate}
    action = f"discard {_up_to(queue)}{counted(count, 'job')} of queue {name}"
    if confirm_action(action, dry_run=dry_run, yes=yes, output=output, pin=lambda: previews.of_topic(admin, name)):
        discarded = admin.queues.purge(name, ends)
        text = f"discarded {_up_to(queue)}{counted(discarded, 'job')} of queue {name}"
        print_result(output, result | {"jobs": discarded, "result": "purged"}, text)
        if ends is not None and discarded < count:
            raise click.ClickException(
                f"{counted(count - discarded, 'job was', 'jobs were')} not discarded: a job stays if it arrives, starts or "
                "becomes due during the question, or follows an open transaction; --yes discards all that wait"
            )
    else:
        print_result(output, result | {"jobs": count, "result": "would be purged"})


@queues.command()
@name_argument
@removal_options
@admin_option
@output_option
def delete(name: str, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Delete a queue with its jobs and its dead-letter topic. Example: quorumlog queues delete images --dry-run"""
    topics = admin.queues.check_delete(name)
    queue = admin.queues.describe(name)
    unfinished = None if queue.waiting is None else queue.waiting + queue.running + queue.backing_off
    jobs = "its unfinished jobs" if unfinished is None else _up_to(queue) + counted(unfinished, "unfinished job")
    result = {"name": name, "topics": topics, "unfinished": unfinished, "is_estimate": queue.is_estimate}
    if queue.dead_letters and queue.dead_letters not in topics and admin.topics.find(queue.dead_letters):
        notify(f"topic {queue.dead_letters} stays: another group uses it, or you may not read the settings of all groups")
    warn_of_dependents(admin, topics=topics, groups=[name], owner=name)
    action = f"delete queue {name} with {jobs} (topics: {', '.join(topics) or 'none'})"
    if confirm_action(action, dry_run=dry_run, yes=yes, output=output, pin=lambda: previews.of_queue(admin, name)):
        admin.queues.delete(name)
        print_result(output, result | {"result": "deleted"}, f"deleted queue {name}")
    else:
        print_result(output, result | {"result": "would be deleted"})


@queues.command()
@name_argument
@click.option(
    "--record",
    "places",
    type=parse_record_position,
    multiple=True,
    metavar="PARTITION:OFFSET",
    help="Unlock the job at this position. Repeatable.",
)
@click.option("--member", metavar="ID", help="Unlock all jobs that this member of the group holds.")
@click.option("--topic", shell_complete=topic_names, help="The topic of the jobs, if the group reads several.")
@click.option("--reject", is_flag=True, help="Dead-letter the jobs instead of running them again.")
@removal_options
@admin_option
@output_option
def unlock(
    name: str,
    places: Sequence[tuple[int, int]],
    member: str | None,
    topic: str | None,
    reject: bool,
    dry_run: bool,
    yes: bool,
    admin: Admin,
    output: str,
) -> None:
    """Release locks in the queue or share group NAME, so that other workers get the jobs. This does not stop their worker.

    Example: quorumlog queues unlock images --record 0:17
    """
    if bool(places) == bool(member):
        raise click.UsageError("give either --record or --member")
    admin.groups.describe(name)
    locks, unlisted = _locks_of_member(admin, name, topic, member) if member else (_at(admin, name, topic, places), 0)
    jobs = [{**partition._asdict(), "offset": offset} for partition, offsets in locks.items() for offset in offsets]
    verb = "reject" if reject else "unlock"
    what = f"{counted(len(jobs), 'job')} of {name}"
    if confirm_action(f"{verb} {what}", dry_run=dry_run, yes=yes, output=output):
        for partition, offsets in locks.items():
            admin.shares.unlock(name, partition, offsets, reject=reject)
        print_result(output, {"name": name, "jobs": jobs, "result": f"{verb}ed"}, f"{verb}ed {what}")
    else:
        print_result(output, {"name": name, "jobs": jobs, "result": f"would be {verb}ed"})
    if unlisted:
        newer = counted(unlisted, "newer lock")
        raise click.ClickException(f"the member may hold more: the nodes did not list {newer}; run this again, or use --record")


def _at(admin: Admin, group: str, topic: str | None, positions: Sequence[tuple[int, int]]) -> dict[TopicPartition, list[int]]:
    """Group the given (partition, offset) pairs by partition of the one topic that the share group reads or `topic` selects."""
    topics = sorted({partition.topic for partition in admin.shares.starts([group])[group] if topic in (None, partition.topic)})
    if not topics:
        raise click.ClickException(f"{group!r} is no share group that reads {repr(topic) if topic else 'a topic'}")
    if topics[1:]:
        raise click.UsageError(f"group {group!r} reads {', '.join(topics)}; choose one with --topic")
    partitions = admin.topics.describe(topics[0]).places({number for number, _ in positions})
    return {
        partition: sorted({offset for number, offset in positions if number == partition.partition}) for partition in partitions
    }


def _locks_of_member(admin: Admin, group: str, topic: str | None, member: str) -> tuple[dict[TopicPartition, list[int]], int]:
    """Return the offsets that a member has locked, by partition, and the number of locks that the nodes did not list."""
    partitions = [deliveries for deliveries in admin.shares.deliveries(group) if topic in (None, deliveries.topic)]
    locks = {
        deliveries.place: offsets
        for deliveries in partitions
        if (offsets := [lock.offset for lock in deliveries.locks if lock.member == member])
    }
    if not locks:
        raise click.ClickException(f"the nodes list no lock of member {member!r} in group {group!r}")
    return locks, sum(deliveries.in_flight - len(deliveries.locks) for deliveries in partitions)


def _up_to(queue: Queue) -> str:
    """Return the words that precede a number which includes the queue's waiting jobs."""
    return "up to " if queue.is_estimate else ""


def _lines(queue: Queue) -> dict[str, str]:
    """Return the labels and texts that `queues describe` prints for a queue."""
    return {
        "queue": queue.name + (", in order by key" if queue.is_ordered else "") + (", paused" if queue.is_paused else ""),
        "attempts": f"{queue.attempts}, each with a timeout of {age(queue.job_timeout_ms / 1000)}",
        "workers": f"{queue.workers}; one with a Kafka client holds up to {counted(queue.jobs_per_worker, 'job')}",
        "waiting": "unknown" if queue.waiting is None else f"{_up_to(queue)}{queue.waiting:,}",
        "running": f"{queue.running:,}",
        "backing off": f"{queue.backing_off:,}",
        "accepted": f"{queue.accepted:,} in total",
        "dead": f"{queue.dead:,} in total (including replayed and discarded jobs), sent to {queue.dead_letters or 'no topic'}",
        "expired": f"{queue.expired:,}",
        "deleted": f"{'up to ' if queue.deleted else ''}{queue.deleted:,} by retention",
    }
