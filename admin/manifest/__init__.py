"""Topics, queues, ACLs, quotas and schemas in one YAML file, the manifest. docs/reference/manifest.md describes the file.

    reading/ (file -> Manifest) -> state (what the cluster has) -> comparison (pure) -> planning (asks the cluster) -> applying
    state -> exporting (a new file)
    visibility (whether the user may see all that the claims cover)

Change here: a key of the file needs `model`, its reader, `json_schema`, `comparison`, `exporting` and the reference page.
"""

from .reading.file import read_manifest
from .start import apply_at_start

__all__ = ["apply_at_start", "read_manifest"]
