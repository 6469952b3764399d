"""An association: the subject that holds the schema of a topic's keys or values. A strong one belongs to the topic alone."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

STRONG, WEAK = "STRONG", "WEAK"
KEY_FIELDS = ("resourceName", "resourceNamespace", "resourceType", "associationType", "subject")


@dataclass(frozen=True, slots=True)
class Association:
    """A link between a topic, the resource, and the subject that has the schemas of its keys or values.

    The resource's namespace is the cluster. Its id stays if the topic is deleted and created again.
    """

    resource_name: str
    resource_namespace: str
    resource_type: str
    association_type: str  # key or value
    subject: str
    resource_id: str
    lifecycle: str  # STRONG or WEAK
    is_frozen: bool  # it cannot be changed
    guid: str
    made_ms: int  # Unix time
    changed_ms: int

    @property
    def key(self) -> str:
        """The text that identifies the association in the key of its record in `_schemas`."""
        return json.dumps([self.body[name] for name in KEY_FIELDS])

    @property
    def body(self) -> dict[str, Any]:
        """The association as a JSON object for responses."""
        return {
            "subject": self.subject, "guid": self.guid, "resourceName": self.resource_name,
            "resourceNamespace": self.resource_namespace, "resourceId": self.resource_id, "resourceType": self.resource_type,
            "associationType": self.association_type, "lifecycle": self.lifecycle, "frozen": self.is_frozen,
            "createTs": self.made_ms, "updateTs": self.changed_ms,
        }  # fmt: skip

    @property
    def value(self) -> dict[str, Any]:
        """The association as the JSON value of its record in `_schemas`."""
        fields = {name: value for name, value in self.body.items() if name != "updateTs"}
        return {"tenant": "default"} | fields | {"ts": self.changed_ms}

    @classmethod
    def read(cls, value: Mapping[str, Any]) -> Association:
        """Build an association from the value of its record. Raises KeyError, ValueError or TypeError."""
        name, namespace, resource_type, association_type, subject = (str(value[key]) for key in KEY_FIELDS)
        changed_ms = int(value.get("ts") or 0)
        return cls(
            name, namespace, resource_type, association_type, subject, str(value["resourceId"]), str(value["lifecycle"]),
            bool(value["frozen"]), str(value["guid"]), int(value.get("createTs") or changed_ms), changed_ms,
        )  # fmt: skip
