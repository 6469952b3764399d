"""An in-memory fake of the Kubernetes API server, for tests of the Helm chart's hooks and agents."""

import json
import re
from typing import Any
from urllib.parse import parse_qsl

PATH = re.compile(r"/(?:api|apis/(apps))/v1(?:/namespaces/shop)?/(\w+)/?([\w-]*)(/token)?(?:\?(.*))?")
DELETING = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
TOKEN_S_MIN = 600


class ApiServer:
    """A fake Kubernetes API server with the resources of one Helm release in the namespace `shop`.

    As in Kubernetes, a change of the StatefulSet takes three steps. `apply` changes the specification and its generation, but
    not the status. `observe` is the controller's first look at it, and `roll_out` the end of its work. A response omits the
    counts that are 0 and the maps that are empty.
    """

    def __init__(self, release: str = "q") -> None:
        self.secrets: dict[str, Any] = {}
        self.config_maps: dict[str, Any] = {}
        self.pod_objects: dict[str, Any] = {}
        self.on_pod_deleted = lambda _name: None  # a test can start the next pod
        self.replicas: int | None = None  # None: there is no StatefulSet
        self.annotations = {"quorumlog/replicas": "3"}
        self.is_deleting = False  # the StatefulSet exists until its pods have stopped
        self.generation, self.observed_generation = 1, 0
        self.pods = self.ready = self.updated = 0
        self.revision = self.update_revision = self.current_revision = 1  # of the specification, the new pods and the old pods
        self.claims = self.deleted_claims = 0  # a deleted claim exists while a pod uses it
        self.machines = {"m": {"topology.kubernetes.io/zone": "zone of m"}, "unlabelled": {}}
        self.failure: int | None = None  # the status of each response: 401 for a deleted account, 503 in an outage
        self.owners: dict[str, str] = {}  # by Secret: the only account that may read it
        self._release = release

    def install(self, replicas: int) -> None:
        """Create the StatefulSet, with volumes and pods that are ready."""
        self.apply(replicas=replicas)
        self.roll_out()

    def apply(self, *, replicas: int | None = None, restarts: bool = False) -> None:
        """Change the StatefulSet, as Helm does. With `restarts`, the template of the pods changes."""
        self.generation += 1
        self.revision += restarts
        if replicas is not None:
            self.replicas = replicas
            self.annotations["quorumlog/replicas"] = str(replicas)

    def observe(self) -> None:
        self.observed_generation = self.generation
        if self.update_revision != self.revision:
            self.update_revision, self.updated = self.revision, 0

    def roll_out(self) -> None:
        self.observe()
        self.pods = self.ready = self.updated = self.replicas
        self.current_revision = self.revision
        self.claims = max(self.claims, self.replicas)

    def send_as(self, resources: Any, account: str, method: str, path: str, body: Any, token: str) -> tuple[int, bytes]:
        """Assert that the rendered Roles allow the request, and send it."""
        subject = {"kind": "ServiceAccount", "name": token or account, "namespace": "shop"}
        roles = [binding["roleRef"] for binding in resources.values() if subject in binding.get("subjects", ())]
        rules = [rule for role in roles for rule in resources[role["kind"], role["name"]]["rules"]]
        group, kind, name, part, _ = PATH.fullmatch(path).groups("")
        verb = {"GET": "get" if name else "list", "POST": "create", "PUT": "update", "DELETE": "delete"}[method]
        request = {"apiGroups": group, "resources": kind + part, "verbs": verb, "resourceNames": name}
        assert any(all(request[field] in allowed for field, allowed in rule.items()) for rule in rules), request
        return self.send(method, path, body, token)

    def send(self, method: str, path: str, body: Any, token: str) -> tuple[int, bytes]:
        """Handle one API request, and return the HTTP status and the JSON body.

        `token` is the name of a service account, or empty for the pod's own account.
        """
        status, resource = (self.failure, None) if self.failure else self._serve(method, path, body, token)
        return status, json.dumps(resource or {"kind": "Status", "code": status}).encode()

    def _serve(self, method: str, path: str, body: Any, token: str) -> tuple[int, Any]:
        _, kind, name, part, query = PATH.fullmatch(path).groups("")
        match method, kind + part:
            case "POST", "serviceaccounts/token":
                return (201, {"status": {"token": name}}) if body["spec"]["expirationSeconds"] >= TOKEN_S_MIN else (422, None)
            case _, "configmaps":
                return self._stored(self.config_maps, method, name, body)
            case _, "pods":
                response = self._stored(self.pod_objects, method, name, body)
                if method == "DELETE":
                    self.on_pod_deleted(name)
                return response
            case _, "secrets":
                return self._stored(self.secrets, method, name, body) if self.owners.get(name, token) == token else (403, None)
            case "GET", "statefulsets":
                return (404, None) if self.replicas is None else (200, self._stateful_set())
            case "GET", "persistentvolumeclaims":
                return 200, {"items": self._claims(dict(parse_qsl(query)).get("labelSelector"))}
            case "GET", "nodes":
                return (200, {"metadata": _present(labels=self.machines[name])}) if name in self.machines else (404, None)
        return 405, None

    def _stored(self, objects: dict[str, Any], method: str, name: str, body: Any) -> tuple[int, Any]:
        if method == "POST":
            if body["metadata"]["name"] in objects:
                return 409, None
            objects[body["metadata"]["name"]] = _present(**body)
            return 201, body
        if name not in objects:
            return 404, None
        match method:
            case "GET":
                return 200, objects[name]
            case "PUT":
                objects[name] = _present(**body)
                return 200, body
            case "DELETE":
                del objects[name]
                return 200, None
        return 405, None

    def _stateful_set(self) -> dict[str, Any]:
        metadata = _present(generation=self.generation, annotations=self.annotations)
        status = _present(observedGeneration=self.observed_generation, readyReplicas=self.ready, updatedReplicas=self.updated)
        revisions = {"currentRevision": f"r{self.current_revision}", "updateRevision": f"r{self.update_revision}"}
        return {
            "metadata": metadata | (DELETING if self.is_deleting else {}),
            "spec": {"replicas": self.replicas},
            "status": {"replicas": self.pods} | status | revisions,
        }

    def _claims(self, selector: str | None) -> list[dict[str, Any]]:
        """Return the release's volume claims, plus one of another release unless the label selector excludes it."""
        own = [{"metadata": {}}] * self.claims + [{"metadata": DELETING}] * self.deleted_claims
        return own if selector == f"quorumlog/cluster={self._release}" else [*own, {"metadata": {}}]


def _present(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value}
