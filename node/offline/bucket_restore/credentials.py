"""The credentials for the old prefix, if they differ from those of the new node."""

from collections.abc import Mapping

from quorumlog.host.object_urls import parse_object_url

from .plan import RestoreRefused

PREFIX = "RESTORE_FROM_"
OPTIONAL = "AWS_SESSION_TOKEN"
VARIABLES: Mapping[str, Mapping[str, str]] = {  # by scheme, with obstore's names
    "s3": {"AWS_ACCESS_KEY_ID": "access_key_id", "AWS_SECRET_ACCESS_KEY": "secret_access_key", OPTIONAL: "session_token"},
    "gs": {"GOOGLE_APPLICATION_CREDENTIALS": "application_credentials"},
    "az": {"AZURE_STORAGE_ACCOUNT_KEY": "account_key", "AZURE_STORAGE_SAS_KEY": "sas_key"},
}
STORES = ("AWS_", "AZURE_", "GOOGLE_")
ENDPOINTS = {"s3": ("AWS_ENDPOINT",), "az": ("AZURE_ENDPOINT", "AZURE_STORAGE_ENDPOINT")}  # how their variables begin


def source_credentials(url: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the object store's options with the credentials for the old prefix, from the RESTORE_FROM_ variables.

    The result is empty if the usual variables apply. Raises RestoreRefused or ObjectStoreError.
    """
    source = parse_object_url(url)
    prefixed = {name.removeprefix(PREFIX): value.strip() for name, value in environment.items() if name.startswith(PREFIX)}
    given = {name: value for name, value in prefixed.items() if value and name.startswith(STORES)}
    if not given or (option_names := VARIABLES.get(source.scheme)) is None:
        return {}
    for name, value in sorted(given.items()):
        if name not in option_names:
            raise RestoreRefused(
                f"{PREFIX}{name} does not apply to {source}; use {', '.join(PREFIX + variable for variable in option_names)}"
            )
        if not value.isprintable():
            raise RestoreRefused(f"{PREFIX}{name} has a line break or an invisible character: remove it")
    if source.scheme == "s3" and (missing := option_names.keys() - given.keys() - {OPTIONAL}):
        raise RestoreRefused(f"{PREFIX}{min(given)} is set, but {PREFIX}{min(missing)} is not")
    endpoints = [name for name, value in environment.items() if value and name.startswith(ENDPOINTS.get(source.scheme, ()))]
    if endpoints and "endpoint" not in source.options:
        raise RestoreRefused(
            f"with {PREFIX}{min(given)}, {min(endpoints)} applies only to the new prefix: add ?endpoint= to --from"
        )
    return {option_names[name]: value for name, value in given.items()}
