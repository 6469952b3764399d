"""A client program that consumes with kcat, to represent an old librdkafka. It supports only the `tail` operation."""

import subprocess
import threading

from tests.clients.programs.serving import Program, record_of, say, serve
from tests.clients.tools import kcat_version
from tests.cluster.libraries import Message


class KcatProgram(Program):
    def tail(self, member, topic, bootstrap, **_how):
        command = ["kcat", "-b", bootstrap, "-u", "-q", "-f", r"%p %o\n", "-X", "auto.offset.reset=earliest", "-G", member, topic]
        threading.Thread(target=self._read, args=(member, command), daemon=True).start()

    def _read(self, member, command):
        with subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *command], stdout=subprocess.PIPE) as kcat:
            for line in kcat.stdout:
                partition, offset = map(int, line.split())
                say({"member": member, "event": "records", "records": [record_of(offset, Message(None, partition=partition))]})
        say({"member": member, "event": "error", "text": f"kcat has ended with status {kcat.returncode}"})


if __name__ == "__main__":
    serve(kcat_version(), KcatProgram())
