"""The settings of a push subscription: its topic, its URL and its secrets. A subscription exists as long as it has settings.

It has the name and the permissions of its share group. The nodes only store it; gateways deliver (docs/features/push.md).
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from urllib.parse import parse_qsl, urlsplit

from quorumlog.wire.errors import ClusterError, ErrorCode

from ..features.shares import AUTHORIZATION_REQUIRED
from ..image import Image
from ..internal_topics import is_internal
from ..persistent import PersistentMap
from .setting import (
    ConfigDescription,
    SettingDefinition,
    SettingSource,
    SettingType,
    describe_resource_setting,
    secret_setting,
    select_settings,
    table_of,
)
from .tenant import tenants_of

RUNNING, PAUSED, DISABLED = "running", "paused", "disabled"
OWNER, DENIED = "owner", "denied"  # security/subscriptions.py
ID, TOPIC, TOPIC_ID, URL, FILTER, STATE, FAILURE = "id", "topic", "topic.id", "url", "filter", "state", "last.failure"
OUTAGE = "outage"
REPORTED = (FAILURE, OUTAGE)  # by the gateways of this cluster
SECRET, OLD_SECRET = "signing.secret", "signing.old.secret"
OLDER_SECRETS, AUTHORIZATION = "signing.older.secrets", "authorization.header"
SIGNING_SECRETS = (SECRET, OLD_SECRET)
HIDDEN_PATH = "/(hidden)"  # instead of the path and the query of a URL, where many receivers have a token
OLD_SECRETS_MAX = 10
SUBSCRIPTIONS_MAX, TENANT_SUBSCRIPTIONS_MAX = 1_000, 100
NAME = re.compile(r"[a-zA-Z0-9._-]{1,200}")
SECRET_FORM = re.compile(r"whsec_([A-Za-z0-9+/]{4}){8,21}([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
OLDER_SECRET_FORM = re.compile(rf"[0-9]{{1,16}}:{SECRET_FORM.pattern}")
AUTHORIZATION_FORM = re.compile(r"[!-~]([ -~]{0,7998}[!-~])?")
HOST = re.compile(r"([a-z0-9_-]{1,63}\.)*[a-z0-9_-]{1,63}\.?|[0-9a-f:.]+")


def _text(name: str, documentation: str, pattern: str, form: str, default: str = "") -> SettingDefinition:
    return SettingDefinition(name, SettingType.STRING, default, documentation, pattern=pattern, form=form)


def _number(name: str, default: int, documentation: str, least: int, most: int) -> SettingDefinition:
    return SettingDefinition(name, SettingType.LONG, str(default), documentation, least=least, most=most)


SUBSCRIPTION_SETTINGS = table_of(
    [
        _text(ID, "Chosen by its creator, so that a second creation is refused.", r"[0-9a-f]{32}", "32 hexadecimal digits"),
        _text(TOPIC, "The topic that is pushed.", r"[a-zA-Z0-9._-]{1,249}", "the name of a topic"),
        _text(TOPIC_ID, "Its id. A later topic of the same name is not pushed.", r"[0-9a-f-]{36}", "a UUID"),
        _text(URL, "Where the records are posted.", r"https?://[!-~]{1,2000}", "an http or https URL in ASCII, without blanks"),
        _text(OWNER, "The user that has chosen the URL. The nodes set it.", r"[!-~]+ [!-~]+( account)?", "PRINCIPAL ADDRESS"),
        _text(FILTER, "The headers that a record needs.", r"[!-~]{0,2000}", "NAME=VALUE&..., as the query of a URL"),
        _text(
            "content.type",
            "The Content-Type of records that have none.",
            r"[!-~]{1,100}/[ -~]{1,150}",
            "a media type such as application/json",
            "application/octet-stream",
        ),
        _number("timeout.ms", 15_000, "Maximum time of a request.", 100, 600_000),
        _number("concurrency.max", 32, "Maximum number of open requests of each gateway.", 1, 256),
        secret_setting(SECRET, "Signs each request. It is shown only on request, with ALTER_CONFIGS."),
        secret_setting(OLD_SECRET, "The secret before a rotation. It signs, too."),
        _number("signing.old.until.ms", 0, "When the old secret stops signing, in Unix milliseconds.", 0, 2**53),
        secret_setting(OLDER_SECRETS, "Secrets before that one, each as UNTIL_MS:SECRET, separated by blanks."),
        secret_setting(AUTHORIZATION, "The header Authorization of each request. It is hidden like the signing secret."),
        _text(AUTHORIZATION_REQUIRED, "Set with that header. It stays if a backup leaves the header out.", "true", "true"),
        SettingDefinition(STATE, SettingType.STRING, PAUSED, "disabled: by the receiver.", choices=(RUNNING, PAUSED, DISABLED)),
        _text(FAILURE, "What a gateway has reported last.", r"[0-9]{1,15} [ -~]{1,500}", "Unix milliseconds and a text"),
        _text(
            OUTAGE,
            "Since when the receiver accepts nothing.",
            r"[0-9]{1,15} (connections|requests)",
            "Unix milliseconds, and connections or requests",
        ),
    ]
)
HIDDEN = tuple(name for name, setting in SUBSCRIPTION_SETTINGS.items() if setting.is_secret)


def lost_position(name: str) -> str:
    """Return the cause and the remedy for a subscription whose share group has no position in its topic."""
    return (
        "its position is lost, for example because its group was deleted; "
        f"run `quorumlog subscriptions resume {name} --from latest`, or give an earlier time"
    )


def check_subscription_config(before: Image, image: Image, name: str, keys: Collection[str]) -> None:
    """Validate a new or changed push subscription. `keys` are the settings that the request sets. Raises INVALID_CONFIG."""
    if (given := image.subscription_configs.get(name)) is None:
        return
    if not NAME.fullmatch(name):
        raise _invalid(name, "the name must have 1 to 200 of a-z A-Z 0-9 . _ -")
    if name not in before.subscription_configs:
        _check_count(image, name)
    if missing := [key for key in (ID, TOPIC, TOPIC_ID, URL) if key not in given]:
        raise _invalid(name, f"it does not exist, or lacks {missing[0]}")
    _check_secrets(name, given)
    _check_authorization(name, given)
    if is_internal(given[TOPIC]):
        raise _invalid(name, f"{given[TOPIC]} is internal")
    _check_url(name, given[URL])
    if given[URL].endswith(HIDDEN_PATH) and given.get(STATE) == RUNNING:
        raise _invalid(name, "it was copied without the path of its URL: run `quorumlog subscriptions alter NAME --url URL`")
    _check_filter(name, given.get(FILTER, ""))
    _check_change(name, before.subscription_configs.get(name, {}), given, keys)


def _check_count(image: Image, name: str) -> None:
    """Refuse a new subscription if the cluster or its tenant would have too many."""
    if len(image.subscription_configs) > SUBSCRIPTIONS_MAX:
        raise _invalid(name, f"a cluster can have at most {SUBSCRIPTIONS_MAX} subscriptions")
    tenant = tenants_of(image).owner(name)
    if (
        tenant is not None
        and sum(subscription.startswith(tenant.prefix) for subscription in image.subscription_configs) > TENANT_SUBSCRIPTIONS_MAX
    ):
        raise _invalid(name, f"tenant {tenant.name!r} can have at most {TENANT_SUBSCRIPTIONS_MAX} subscriptions")


def _check_secrets(name: str, given: Mapping[str, str]) -> None:
    if not all(SECRET_FORM.fullmatch(given[key]) for key in SIGNING_SECRETS if key in given):
        raise _invalid(name, "a secret must be whsec_ and 24 to 64 bytes in base64")
    if not all(map(OLDER_SECRET_FORM.fullmatch, older := given.get(OLDER_SECRETS, "").split())):
        raise _invalid(name, f"its {OLDER_SECRETS} are not UNTIL_MS:SECRET, separated by blanks")
    if len(older) >= OLD_SECRETS_MAX:
        raise _invalid(name, f"at most {OLD_SECRETS_MAX} old secrets can sign")
    if given.get(STATE) == RUNNING and SECRET not in given:
        raise _invalid(name, "it has no secret: run `quorumlog subscriptions rotate NAME`")


def _check_authorization(name: str, given: Mapping[str, str]) -> None:
    if AUTHORIZATION not in given:
        if AUTHORIZATION_REQUIRED in given and given.get(STATE) == RUNNING:
            raise _invalid(
                name, "its Authorization header is missing: run `quorumlog subscriptions alter NAME --authorization-file FILE`"
            )
    elif not AUTHORIZATION_FORM.fullmatch(given[AUTHORIZATION]):
        raise _invalid(name, "an Authorization header must be one line of up to 8,000 ASCII characters, such as Bearer TOKEN")
    elif given[AUTHORIZATION].lower().startswith("authorization:"):
        raise _invalid(name, "give only the value of the Authorization header, without its name")
    elif AUTHORIZATION_REQUIRED not in given:
        raise _invalid(name, f"{AUTHORIZATION} needs {AUTHORIZATION_REQUIRED}")


def _check_url(name: str, url: str) -> None:
    try:
        parts = urlsplit(url)
        is_complete = HOST.fullmatch(parts.hostname or "") and parts.port != 0
    except ValueError:
        is_complete = None
    if not is_complete:
        raise _invalid(name, "its URL needs a host, and a port from 1 to 65535 or none")
    if "@" in parts.netloc or "#" in url:
        raise _invalid(name, "its URL must have no user, password or fragment")


def _check_filter(name: str, query: str) -> None:
    try:
        parse_qsl(query, keep_blank_values=True, strict_parsing=True, errors="strict")
    except ValueError:
        raise _invalid(name, f"its {FILTER} is not NAME=VALUE&... in UTF-8") from None


def _check_change(name: str, old: Mapping[str, str], new: Mapping[str, str], keys: Collection[str]) -> None:
    """Refuse a change of a subscription that could bypass a permission check, leak a secret or lose a concurrent rotation.

    The id and the topic cannot change either.
    """
    if old and (old[ID], old[TOPIC]) != (new[ID], new[TOPIC]):
        raise _invalid(name, f"it exists already; its {ID} and its {TOPIC} cannot change")
    # The node that takes a request checks the permission READ for the topic that it names, whatever that node's image has.
    harmless = {*REPORTED} if new.get(STATE) == RUNNING else {*REPORTED, STATE}
    if TOPIC not in keys and any(old.get(key) != new.get(key) for key in SUBSCRIPTION_SETTINGS.keys() - harmless):
        raise _invalid(name, f"this change must give {TOPIC} again")
    if AUTHORIZATION in new and AUTHORIZATION not in keys and _origin(old[URL]) != _origin(new[URL]):
        raise _invalid(name, "it would send its Authorization header to another server: give the header again, or remove it")
    is_rotation = SECRET in old and OLD_SECRET in keys and ID not in keys  # a mirror gives all settings, and can skip a secret
    if is_rotation and old[SECRET] not in (new.get(SECRET), new.get(OLD_SECRET)):
        raise _invalid(name, "another rotation has changed its secret meanwhile: rotate again")


def _origin(url: str) -> tuple[str, str]:
    """Return the scheme and the host with its port of a URL, in lower case."""
    return urlsplit(url.lower())[:2]


def with_hidden_path(url: str) -> str:
    """Return a URL for a user who may not change it: only its scheme, host and port."""
    parts = urlsplit(url)
    if parts.path in ("", "/") and not parts.query:
        return url
    return f"{parts.scheme}://{parts.netloc}{HIDDEN_PATH}"


def _invalid(name: str, reason: str) -> ClusterError:
    return ClusterError(ErrorCode.invalid_config, f"subscription {name[:200]!r}: {reason}")


def with_paused_subscriptions(image: Image) -> Image:
    """Return the image for a backup, with each push subscription paused and its secrets removed.

    A backup must contain no secret, and a restored cluster must not call the receivers until an operator resumes them.
    """
    paused = {
        name: PersistentMap({key: value for key, value in given.set(STATE, PAUSED).items() if key not in HIDDEN})
        for name, given in image.subscription_configs.items()
    }
    return replace(image, subscription_configs=PersistentMap(paused))


def describe_subscription_config(
    given: Mapping[str, str], *, names: Iterable[str] | None, shows_secrets: bool
) -> list[ConfigDescription]:
    """Return the DescribeConfigs entries of a push subscription. Secrets are hidden unless `shows_secrets`."""
    return [
        describe_resource_setting(setting, given, SettingSource.GROUP, shows_secret=shows_secrets)
        for setting in select_settings(SUBSCRIPTION_SETTINGS, names)
    ]
