"""Tests of the client commands, the console and the demo on systems that run nodes only in memory.

`python -m tests.platforms` runs this file.
"""

import json
import mimetypes
import multiprocessing
import os
import socket
import subprocess
import sys
import threading
from contextlib import ExitStack
from importlib import import_module
from urllib.request import urlopen

import pytest

from quorumlog.admin import Servers
from quorumlog.cli.main import COMMANDS
from quorumlog.host.files import replace_file
from quorumlog.host.support import why_node_unsupported
from quorumlog.local.layout import ReservedPorts
from quorumlog.web.console import Console, ConsoleSettings
from quorumlog.web.console.server import STATIC

COMMAND = [sys.executable, "-m", "quorumlog.cli.main"]
ORDERS = "first\nzwölf €\n注文\n".encode()
API_VERSIONS = b"\0\0\0\x0a\0\x12\0\0\0\0\0\0\0\0"
# Windows calls the handler of Ctrl-C on a new thread, and most waits of the main thread do not notice that.
INTERRUPTED = """
import os, signal, threading, time
from quorumlog.cli.main import main

def interrupt():
    while not os.path.exists("interrupt"):
        time.sleep(0.1)
    signal.raise_signal(signal.SIGINT)

signal.signal(signal.SIGINT, signal.default_int_handler)
threading.Thread(target=interrupt, daemon=True).start()
main()
"""
STRICT_TEST = """
import asyncio, socket

BEFORE = dict(vars(socket))

def test_strict(quorumlog, quorumlog_topic):
    async def service():
        return quorumlog.records(quorumlog_topic)

    assert asyncio.run(service()) == []
    assert [name for name, value in BEFORE.items() if getattr(socket, name) is not value] == []
"""


def run(*words, given=b"", status=0, **options):
    done = subprocess.run([*COMMAND, *map(str, words)], input=given, capture_output=True, timeout=240, check=False, **options)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + (done.stderr if status else b"")


def read(topic, server):
    return run("consume", topic, "--from", "beginning", "--until-end", "--format", "{value}", *server)


@pytest.fixture
def server(quorumlog):
    return "-b", quorumlog.bootstrap_servers


@pytest.fixture
def odd_folder(tmp_path):
    (folder := tmp_path / "Jürgen's 注文 (2) 100%").mkdir()
    return folder


def test_each_command_can_be_imported():
    assert all(import_module(module) for module, *_ in COMMANDS.values())


def test_records_pass_through_pipes_unchanged(server):
    run("topics", "create", "piped", "--partitions", 1, *server)
    run("produce", "piped", *server, given=ORDERS)
    assert read("piped", server) == ORDERS


def test_a_backup_is_restored(quorumlog, server, odd_folder):
    run("topics", "create", "saved", "--partitions", 1, *server)
    run("produce", "saved", *server, given=ORDERS)
    run("backup", "create", odd_folder, *server)
    run("backup", "verify", odd_folder)
    quorumlog.delete_topic("saved")
    run("backup", "restore", odd_folder, *server)
    assert read("saved", server) == ORDERS


def test_a_reader_that_closes_the_pipe_causes_no_traceback(server):
    run("topics", "create", "long", "--partitions", 1, *server)
    run("produce", "long", *server, given=(b"x" * 999 + b"\n") * 2000)
    words = [*COMMAND, "consume", "long", "--from", "beginning", "--until-end", *server]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as command:
        command.stdout.readline()
        command.stdout.close()
        assert b"Traceback" not in command.stderr.read()


def test_topics_never_share_the_folder_of_a_backup(server, tmp_path):
    for topic in ("dotted", "dotted."):
        run("topics", "create", topic, "--partitions", 1, *server)
    is_refused = sys.platform == "win32"
    (tmp_path / "dotted.txt").touch()  # the pattern must not be taken for one of files
    output = run("backup", "create", tmp_path / "copy", "--topic", "dotted*", *server, status=int(is_refused), cwd=tmp_path)
    assert (b"no folder with such a name" in output) == is_refused


def test_a_command_gives_up_after_its_time(quorumlog, quorumlog_topic, server):
    for node in quorumlog.nodes:
        quorumlog.pause(node.node_id)
    assert b"within 2 s" in run("topics", "list", "--timeout", 2, *server, status=1)


def test_the_console_shows_the_cluster(quorumlog, quorumlog_topic):
    settings = ConsoleSettings(Servers(quorumlog.bootstrap_servers), port=0)
    with Console(settings) as console, urlopen(f"{console.url}api/topics", timeout=60) as response:
        assert quorumlog_topic in json.dumps(json.load(response))


def test_the_console_ignores_the_mime_types_of_the_windows_registry(quorumlog, monkeypatch):
    """The console serves the right MIME types even if other programs have changed them in the Windows registry.

    Browsers refuse scripts and styles with a wrong type.
    """
    mimetypes.init()
    expected = {".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}
    for suffix in expected:
        monkeypatch.setitem(mimetypes.types_map, suffix, "text/plain")
    with Console(ConsoleSettings(Servers(quorumlog.bootstrap_servers), port=0)) as console:
        for suffix, kind in expected.items():
            name = next(STATIC.rglob(f"*{suffix}")).relative_to(STATIC).as_posix()
            with urlopen(f"{console.url}static/{name}", timeout=60) as response:
                assert response.headers.get_content_type() == kind


@pytest.mark.quorumlog(nodes=1)
def test_a_node_serves_more_connections_than_select_takes(quorumlog):
    host, port = quorumlog.bootstrap_servers.split(":")
    with ExitStack() as stack:
        clients = [
            stack.enter_context(socket.create_connection((host, int(port)), 60)) for _ in range(600 if os.name == "nt" else 400)
        ]
        for client in clients:
            client.sendall(API_VERSIONS)
        assert all(client.recv(1) for client in clients)
        assert quorumlog.records(quorumlog.create_topic()) == []


def test_a_file_is_replaced_although_a_reader_has_it_open_briefly(tmp_path):
    for name in ("old", "new"):
        (tmp_path / name).write_text(name)
    with (tmp_path / "old").open() as reader:
        threading.Timer(0.1, reader.close).start()
        replace_file(tmp_path / "new", tmp_path / "old")
    assert (tmp_path / "old").read_text() == "new"


@pytest.mark.parametrize("line", ["console --port 0", "gateway --port 0", "consume waited --from beginning", "local up"])
def test_ctrl_c_ends_a_command(line, quorumlog, server, tmp_path):
    ports, words = ReservedPorts(1), line.split()
    if words[0] == "consume":
        quorumlog.create_topic("waited")
        run("produce", "waited", *server, given=ORDERS)
    words += ["--memory", "--nodes", "1", "--base-port", str(ports.base_port)] if words[0] == "local" else server
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([sys.executable, "-c", INTERRUPTED, *words], cwd=tmp_path, **pipes) as command:
        try:
            assert command.stdout.readline(), command.stderr.read()
            (tmp_path / "interrupt").touch()
            assert b"Traceback" not in command.communicate(timeout=60)[1]
        finally:
            command.kill()
            ports.release()


def test_a_cluster_causes_no_warning_and_leaves_the_module_socket_alone(odd_folder):
    (odd_folder / "test_strict.py").write_text(STRICT_TEST)
    words = [sys.executable, "-X", "dev", "-m", "pytest", "-W", "error"]
    done = subprocess.run(words, cwd=odd_folder, input=b"", capture_output=True, timeout=240, check=False)
    assert done.returncode == 0 and b"Warning" not in done.stderr, (done.stdout + done.stderr).decode(errors="replace")


def test_records_reach_a_spawned_process(quorumlog, quorumlog_topic, server):
    run("produce", quorumlog_topic, *server, given=ORDERS)
    records = quorumlog.records(quorumlog_topic)
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        assert pool.apply_async(list, ([*records, *quorumlog.nodes],)).get(240) == [*records, *quorumlog.nodes]


@pytest.mark.quorumlog(nodes=1, listen_host="localhost")
def test_localhost_is_reached_past_ipv6_and_past_a_proxy(quorumlog):
    with socket.socket() as proxy:  # it refuses connections
        proxy.bind(("127.0.0.1", 0))
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        environment["http_proxy"] = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        assert quorumlog.bootstrap_servers.startswith("localhost:")
        run("schema", "list", "-b", quorumlog.bootstrap_servers, env=environment)


def test_the_demo_says_where_its_nodes_run_and_leaves_no_files(odd_folder):
    output = run("demo", "--records", 2000, env=os.environ | dict.fromkeys(("TMPDIR", "TEMP", "TMP"), str(odd_folder))).decode()
    assert list(odd_folder.iterdir()) == []
    assert "lost: 0, twice: 0, out of order: 0" in output
    assert ("in memory" in output) == bool(why_node_unsupported())


@pytest.mark.skipif(not why_node_unsupported(), reason="this system runs node processes")
def test_a_node_says_what_is_missing():
    assert run("node", status=1).decode().strip() == f"Error: {why_node_unsupported()}"
