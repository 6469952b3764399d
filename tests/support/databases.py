"""Temporary PostgreSQL, MariaDB, MySQL and MongoDB servers for tests, reachable only from this machine."""

import os
import pwd
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import pymongo
import pymysql

from tests.support.machine import POSTGRES_USER, programs_of_postgres, require
from tests.support.ports import free_port
from tests.support.waiting import wait_until

TIMEOUT_S = 60.0
Words = Sequence[str | Path]


class Server:
    """A database server with an empty database at `url`."""

    url: str
    make: Words  # the commands: make the files, run, and check whether it accepts connections
    run: Words

    def __init__(self, directory: Path, user: str | None = None) -> None:
        self._directory, self._user = directory, user
        if user:
            shutil.chown(directory, user)
        subprocess.run(self.make, check=True, capture_output=True, user=user, cwd=directory, timeout=TIMEOUT_S)
        self.start()

    def is_ready(self) -> bool:
        raise NotImplementedError

    def start(self) -> None:
        with open(self._directory / "log", "ab") as log:
            self._process = subprocess.Popen(self.run, stdout=log, stderr=log, user=self._user, cwd=self._directory)
        wait_until(lambda: self.is_ready() or self._process.poll() is not None, self.log, timeout_s=TIMEOUT_S)
        assert self._process.poll() is None, self.log()

    def log(self) -> str:
        return (self._directory / "log").read_text(errors="replace")

    def restart_with(self, *options: str) -> None:
        """Crash the server, and restart it with additional command-line options, which later starts keep."""
        self.crash()
        self.run = [*self.run, *options]
        self.start()

    def crash(self) -> None:
        """Stop all processes of the database server immediately, without a clean shutdown."""
        self._process.send_signal(signal.SIGQUIT if isinstance(self, PostgresServer) else signal.SIGKILL)
        self._process.wait(TIMEOUT_S)

    def save_disk(self) -> None:
        """Crash the server, copy its files as a snapshot of its disk would, and start it again."""
        self.crash()
        subprocess.run(["rm", "-rf", "saved"], check=True, cwd=self._directory, timeout=TIMEOUT_S)
        subprocess.run(["cp", "-a", "data", "saved"], check=True, cwd=self._directory, timeout=TIMEOUT_S)
        self.start()

    def restore_disk(self) -> None:
        """Crash the server, and start it with the files of the last `save_disk`."""
        self.crash()
        shutil.rmtree(self._directory / "data")
        subprocess.run(["cp", "-a", "saved", "data"], check=True, cwd=self._directory, timeout=TIMEOUT_S)
        self.start()

    def close(self) -> None:
        self.crash()


class PostgresServer(Server):
    def __init__(self, programs: Path, directory: Path) -> None:
        data = directory / "data"
        self.url = f"postgresql://{POSTGRES_USER}@/postgres?host={directory}"
        self.make = [programs / "initdb", "--no-sync", "--auth=trust", f"--username={POSTGRES_USER}", "--encoding=UTF8", data]
        settings = ("listen_addresses=", "wal_writer_delay=10s", "wal_level=logical")
        options = [word for setting in settings for word in ("-c", setting)]
        self.run = [programs / "postgres", "-D", data, "-k", directory, *options]
        self._probe: Words = [programs / "pg_isready", "-q", "-h", directory]
        super().__init__(directory, POSTGRES_USER if os.geteuid() == 0 else None)

    def listen(self, port: int) -> None:
        """Restart PostgreSQL so that it also listens on this loopback TCP port, as JDBC needs.

        `url` changes, because the port is part of the Unix socket's name.
        """
        self.url += f"&port={port}"
        self._probe = [*self._probe, "-p", str(port)]
        self.restart_with("-h", "127.0.0.1", "-p", str(port))

    def is_ready(self) -> bool:
        return subprocess.run(self._probe, check=False, timeout=TIMEOUT_S).returncode == 0


class MariaServer(Server):
    def __init__(self, directory: Path, *, is_mysql: bool = False) -> None:
        user = pwd.getpwuid(os.geteuid()).pw_name
        # A server that starts deletes all temporary tables in its tmpdir. If they are those of another server, that one crashes.
        common = ["--no-defaults", f"--datadir={directory}/data", f"--tmpdir={directory}", f"--user={user}"]
        self._socket = f"{directory}/socket"
        self.url = f"mysql://root@localhost/shop?unix_socket={self._socket}"
        options = [*common, f"--socket={self._socket}", "--skip-networking", "--log-bin=binlog", "--binlog-row-metadata=FULL"]
        if is_mysql:
            self.make = ["mysqld", *common, "--initialize-insecure"]
            self.run = ["mysqld", *options, "--mysqlx=OFF", "--gtid-mode=ON", "--enforce-gtid-consistency=ON"]
        else:
            self.make = ["mariadb-install-db", *common, "--auth-root-authentication-method=normal", "--skip-test-db"]
            self.run = ["mariadbd", *options, "--binlog-format=ROW", "--sync-binlog=1"]
        super().__init__(directory)

    def connect(self, **options: Any) -> Any:
        return pymysql.connect(unix_socket=self._socket, user="root", ssl_disabled=True, **options)

    def is_ready(self) -> bool:
        try:
            with self.connect() as connection, connection.cursor() as cursor:
                if not cursor.execute("SHOW DATABASES LIKE 'shop'"):  # IF NOT EXISTS would take a GTID at each start
                    cursor.execute("CREATE DATABASE shop")
        except pymysql.OperationalError:
            return False
        return True


class MongoServer(Server):
    """A MongoDB server that runs as a single-member replica set."""

    def __init__(self, directory: Path) -> None:
        port = free_port()
        self.url = f"mongodb://127.0.0.1:{port}/?directConnection=true"
        self.make = ["mkdir", "data"]
        self.run = ["mongod", "--dbpath=data", "--replSet=test", "--bind_ip=127.0.0.1", f"--port={port}", "--nounixsocket"]
        super().__init__(directory)

    def connect(self, **options: Any) -> pymongo.MongoClient[Any]:
        return pymongo.MongoClient(self.url, serverSelectionTimeoutMS=5000, **options)

    def is_ready(self) -> bool:
        with suppress(pymongo.errors.PyMongoError), self.connect() as client:
            if client.admin.command("hello")["isWritablePrimary"]:
                return True
            client.admin.command("replSetInitiate")
        return False


@contextmanager
def own_directory() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="quorumlog-sql-") as name:  # short: the path of a socket has a limit
        yield Path(name)


@contextmanager
def postgres_server() -> Iterator[PostgresServer]:
    """Run a temporary PostgreSQL server. If PostgreSQL is not installed, skip the test, or fail it under CI=true."""
    require("postgres")
    with own_directory() as directory, closing(PostgresServer(programs_of_postgres(), directory)) as server:
        yield server


@contextmanager
def maria_server() -> Iterator[MariaServer]:
    """Run a temporary MariaDB server. If MariaDB is not installed, skip the test, or fail it under CI=true."""
    require("mariadb")
    with own_directory() as directory, closing(MariaServer(directory)) as server:
        yield server


@contextmanager
def mysql_server() -> Iterator[MariaServer]:
    """Run a temporary MySQL server, using Oracle's `mysqld` from the PATH.

    Debian has no such package; conda-forge has mysql-server.
    """
    with own_directory() as directory, closing(MariaServer(directory, is_mysql=True)) as server:
        yield server


@contextmanager
def mongo_server() -> Iterator[MongoServer]:
    """Run a temporary MongoDB server, using `mongod` from the PATH.

    Debian has no such package; conda-forge has mongodb.
    """
    with own_directory() as directory, closing(MongoServer(directory)) as server:
        yield server
