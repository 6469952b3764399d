"""How other sites are kept out, also from a server on loopback that has no login.

Host      A foreign site can point its own name at this address (DNS rebinding). It cannot do so with an IP address.
Origin    A foreign page can make a browser send requests here (CSRF). The browser says so in Sec-Fetch-Site, or in Origin.
          Another port of the same host is foreign, too, although SameSite cookies are sent to it.
"""

import ipaddress
from collections.abc import Iterable
from urllib.parse import urlsplit

from starlette.datastructures import Headers


def foreign_name(headers: Headers, host_names: Iterable[str]) -> str | None:
    """The name in the header Host, unless it is localhost, an IP address or one of these."""
    name = ""
    try:
        name = (urlsplit(f"//{headers.get('host', '')}").hostname or "").rstrip(".")
        if name != "localhost" and name not in (one.lower().rstrip(".") for one in host_names):
            ipaddress.ip_address(name)
    except ValueError:
        return name
    return None


def is_from_other_site(headers: Headers) -> bool:
    """A program that is no browser sends neither header."""
    site, origin = headers.get("sec-fetch-site"), headers.get("origin")
    if site is not None:
        return site not in ("same-origin", "none")
    return origin is not None and origin.partition("://")[2].lower() != headers["host"].lower()
