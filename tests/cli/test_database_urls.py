"""Tests that `cdc`, `outbox` and `projections` accept the same URLs of a database, and explain a wrong one in a line."""

import socket
import threading
from contextlib import suppress
from urllib.parse import quote

import pytest
from psycopg.conninfo import conninfo_to_dict
from sqlalchemy import create_engine

from quorumlog.connect.drivers import engine_url, open_engine
from quorumlog.connect.outbox.database import OutboxDatabase
from quorumlog.connect.outbox.following import _libpq_url
from quorumlog.connect.urls import libpq_parameters, parse_url
from tests.support.databases import maria_server, postgres_server


@pytest.fixture
def commands(run, tmp_path):
    """A function that runs a command of each of the three programs with a URL, and returns the results."""

    def run_all(url, table="public.a"):
        path = tmp_path / "shop.toml"
        path.write_text(f'name = "shop"\ndatabase = "{url}"\ntables = ["{table}"]')
        return [
            run("cdc", "check", "--config", path, "--bootstrap-server", "127.0.0.1:1"),
            run("outbox", "create-table", url),
            run("projections", "list", "--url", url),
        ]

    return run_all


def create_tables(url):
    engine = create_engine(engine_url(url))
    with engine.begin() as connection:
        connection.exec_driver_sql("CREATE TABLE a (id int PRIMARY KEY)")
    engine.dispose()


@pytest.mark.extended
@pytest.mark.needs("postgres")
def test_all_accept_each_form_of_a_url_of_postgres(commands):
    with postgres_server() as server:
        create_tables(server.url)
        rest, directory = server.url.removeprefix("postgresql"), server.url.partition("host=")[2]
        existing, missing = quote(directory, safe=""), quote(f"{directory}/missing", safe="")
        schemes = ("postgres", " PostgreSQL", "postgresql+psycopg", "postgresql+psycopg2", "postgresql+asyncpg")
        for url in (
            *(scheme + rest for scheme in schemes),
            f"postgresql+asyncpg{rest}&ssl=disable&prepared_statement_cache_size=0",
            f"host={directory} user=postgres dbname=postgres",
            f"postgresql://postgres@{existing}/postgres",
            f"postgresql://postgres@{missing},{existing}/postgres?target_session_attrs=read-write",
            f"postgresql://postgres@{missing}:1,{existing}:5432/postgres",
            f"postgresql://postgres@{missing}:1,{existing}/postgres",
            f"postgresql://postgres@/postgres?host={directory}&host={directory}/missing",
        ):
            for result in commands(url):
                assert result.exit_code == 0, (url, result.output, result.exception)


@pytest.mark.needs("mariadb")
def test_all_accept_each_form_of_a_url_of_mariadb(commands):
    with maria_server() as server:
        create_tables(server.url)
        rest = server.url.removeprefix("mysql")
        schemes = ("mysql", "mariadb", "mysql+pymysql", "mariadb+mariadbconnector", "mysql+aiomysql")
        for url in (*(scheme + rest for scheme in schemes), f"{server.url}&charset=utf8mb4&connect_timeout=5"):
            for result in commands(url, "shop.a"):
                assert result.exit_code == 0, (url, result.output, result.exception)


@pytest.mark.extended
@pytest.mark.needs("mariadb")
def test_all_log_in_with_a_password_that_was_set_in_utf8_or_in_latin1(commands):
    with maria_server() as server:
        create_tables(server.url)
        for user, password, charset in (("a", "é€", "utf8mb4"), ("b", "é", "utf8mb4"), ("c", "é", "latin1")):
            with server.connect(charset=charset) as connection, connection.cursor() as cursor:
                cursor.execute(f"GRANT ALL ON *.* TO {user}@localhost IDENTIFIED BY %s", [password])
            for result in commands(server.url.replace("root@", f"{user}:{quote(password)}@"), "shop.a"):
                assert result.exit_code == 0, (user, result.output, result.exception)
            for result in commands(server.url.replace("root@", f"{user}:{quote(password)}x@"), "shop.a"):
                assert (result.exit_code, "Access denied" in result.output) == (1, True), (user, result.output)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("ssl=disable", {"sslmode": "disable"}),
        ("ssl=true", {"sslmode": "require"}),
        ("application_name=a&ssl=verify_full", {"application_name": "a", "sslmode": "verify-full"}),
        ("prepared_statement_cache_size=0", {}),
        ("statement_cache_size=0&ssl=require", {"sslmode": "require"}),
    ],
)
def test_the_options_of_asyncpg_are_translated(options, expected):
    url = f"postgresql+asyncpg:///shop?{options}"
    assert libpq_parameters(parse_url(url)) == {"dbname": "shop", **expected}
    assert engine_url(url).query == expected


@pytest.mark.parametrize(("greeting", "problem"), [(b"", "no greeting within 0.2 s"), (b"SSH-2.0-Test\r\n", "another protocol")])
def test_a_port_of_another_server_is_named_within_the_connect_timeout(commands, monkeypatch, greeting, problem):
    """PostgreSQL waits for its client to speak first, and so does a client of MySQL for its server."""
    for module in ("cdc.mysql.connection", "outbox.database", "drivers"):
        monkeypatch.setattr(f"quorumlog.connect.{module}.CONNECT_S", 0.2)

    def serve():
        for _ in range(3):
            with listener.accept()[0] as connection, suppress(OSError):
                connection.settimeout(3)
                connection.sendall(greeting)
                connection.recv(1)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(30)
        server = threading.Thread(target=serve)
        server.start()
        results = commands(f"mysql://shop:secret@127.0.0.1:{listener.getsockname()[1]}/shop", "shop.a")
        server.join()
    for result in results:
        [line] = result.output.splitlines()
        assert (result.exit_code, problem in line, "secret" in line) == (1, True, False), line


@pytest.mark.extended
@pytest.mark.needs("mariadb")
def test_all_connect_to_mariadb_by_tcp_and_a_statement_may_outlast_the_connect_timeout(commands):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    with maria_server() as server:
        server.restart_with("--skip-networking=0", "--bind-address=127.0.0.1", f"--port={port}")
        url = f"mysql://root@127.0.0.1:{port}/shop"
        create_tables(url)
        for result in commands(url, "shop.a"):
            assert result.exit_code == 0, (result.output, result.exception)
        engine = open_engine(engine_url(f"{url}?connect_timeout=1"))
        with engine.connect() as connection:
            assert connection.exec_driver_sql("SELECT SLEEP(1.5)").scalar() == 0
        engine.dispose()
        [*_, result] = commands(url.removesuffix("/shop"), "shop.a")
        assert (result.exit_code, "names no database" in result.output) == (1, True), result.exception


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ("shop.db", "expected the URL of a database"),
        ("shop:secret@127.0.0.1:1/shop", "expected the URL of a database"),
        ("jdbc:postgresql://127.0.0.1:1/shop?password=secret", "expected the URL of a database"),
        ("redis://shop:secret@127.0.0.1:1", "redis://; allowed are postgresql"),
        ("postgresql://shop:secret@127.0.0.1:port/shop", "not valid"),
        ("postgresql://shop:secret@[::1/shop", "not valid"),
        ("postgresql://shop:secret@127.0.0.1:1/shop?colour=red", "colour"),
        ("postgresql://shop:secret@127.0.0.1:1/shop?sslmode=require&ssl=disable", "ssl"),
        ("postgresql://shop:secret@127.0.0.1:1/shop?connect_timeout=soon", ""),
        ("postgresql://shop:secret@127.0.0.1:99999/shop", "not valid"),
        ("host=127.0.0.1 port=1 password=my secret", "not valid"),
        ("mysql://shop:secret@127.0.0.1:port/shop", "not valid"),
        ("mysql://shop:secret@127.0.0.1:1/shop?colour=red", "colour"),
        ("mysql://shop:secret@127.0.0.1:1/shop?ssl_ca=missing.pem", "No such file"),
        ("mysql://shop:secret@127.0.0.1:1/shop?charset=klingon", ""),
        ("mysql://shop:secret@127.0.0.1:1/shop?read_timeout=soon", ""),
        ("mysql://shop:secret@127.0.0.1:99999/shop", "not valid"),
        ("sqlite://shop:secret@/shop.db", ""),
        ("mongodb://shop:secret@127.0.0.1:port", ""),
    ],
)
def test_a_wrong_url_gets_one_line_without_its_password(commands, url, problem):
    for result in commands(url):
        assert isinstance(result.exception, SystemExit), result.exception
        [line] = result.output.splitlines()
        assert (result.exit_code, problem in line, "secret" in line) == (1, True, False), line


@pytest.mark.parametrize("url", ["postgres://a:p%40@db1:1,db2:2/shop", "postgresql://a:p%40@/shop?host=db1:1&host=db2:2"])
def test_the_outbox_follows_the_log_of_the_same_servers(url):
    parameters = conninfo_to_dict(_libpq_url(OutboxDatabase(url, "outbox", "relay")))
    assert [parameters[name] for name in ("user", "password", "host", "port", "dbname")] == ["a", "p@", "db1,db2", "1,2", "shop"]
