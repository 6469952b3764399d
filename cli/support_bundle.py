"""`quorumlog support-bundle`: write the state of a cluster to one file for a bug report, without secrets."""

import os
import time
from pathlib import Path

import click

from quorumlog.admin import Servers
from quorumlog.admin.diagnosis.bundle import write_bundle
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.paths import UserPath


@click.command("support-bundle")
@click.argument("file", type=UserPath(dir_okay=False, writable=True, path_type=Path), required=False)
@bootstrap_option
def support_bundle(file: Path | None, bootstrap_servers: Servers) -> None:
    """Write the state of the cluster to FILE, a zip archive of JSON files, for a bug report.

    It contains settings, and names and addresses of nodes, topics, groups and clients. It contains no records, no passwords and
    no keys. If a part cannot be read, its file says why. FILE must not exist.

    \b
        quorumlog support-bundle cluster.zip
    """
    path = file or Path(time.strftime("quorumlog-%Y%m%d-%H%M%S.zip"))
    try:
        with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as target:
            missing = write_bundle(bootstrap_servers, target)
    except OSError as error:
        raise click.ClickException(f"cannot use {path}: {error.strerror}") from error
    click.echo(f"{path}; not available: {', '.join(missing)}" if missing else path)
