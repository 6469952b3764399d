"""A minimal Iceberg REST catalog server, backed by a SQL catalog, with only the calls that a capture uses."""

import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from pyiceberg import exceptions
from pyiceberg.schema import Schema
from pyiceberg.table import CommitTableRequest

MISSING = (exceptions.NoSuchTableError, exceptions.NoSuchNamespaceError)
CONFLICTS = (exceptions.CommitFailedException, exceptions.TableAlreadyExistsError, exceptions.NamespaceAlreadyExistsError)


def respond(catalogue, method, path, body):
    match method, path:
        case "GET", ["config"]:
            return {"defaults": {}, "overrides": {}}
        case "POST", ["namespaces"]:
            catalogue.create_namespace(tuple(body["namespace"]))
            return body
        case _, ["namespaces", space]:
            return {"namespace": [space], "properties": catalogue.load_namespace_properties(space)}
        case "GET", ["namespaces", space, "tables"]:
            return {
                "identifiers": [{"namespace": [space], "name": identifier[-1]} for identifier in catalogue.list_tables(space)]
            }
        case "POST", ["namespaces", space, "tables"]:
            schema = Schema.model_validate(body["schema"])
            table = catalogue.create_table((space, body["name"]), schema, body["location"], properties=body["properties"])
        case "POST", ["namespaces", space, "tables", name]:
            request = CommitTableRequest.model_validate(body)
            table = catalogue.commit_table(catalogue.load_table((space, name)), request.requirements, request.updates)
        case _, ["namespaces", space, "tables", name]:
            table = catalogue.load_table((space, name))
    return {"metadata-location": table.metadata_location, "metadata": json.loads(table.metadata.model_dump_json())}


@contextmanager
def served(catalogue):
    """Serve the catalog over Iceberg's REST protocol on loopback, and yield the server's URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
            try:
                status, response = 200, respond(catalogue, self.command, self.path.partition("?")[0].split("/")[2:], body)
            except (*MISSING, *CONFLICTS) as error:
                status = 404 if isinstance(error, MISSING) else 409
                response = {"error": {"message": str(error), "type": type(error).__name__, "code": status}}
            self.send_response(204 if (self.command, status) == ("HEAD", 200) else status)
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else json.dumps(response).encode())

        def do_POST(self):
            self.do_GET()

        def do_HEAD(self):
            self.do_GET()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
