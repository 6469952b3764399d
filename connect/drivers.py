"""The drivers of databases that the extras of quorumlog install."""

from sqlalchemy.engine import URL

DRIVERS = {"postgresql": "postgresql+psycopg", "mysql": "mysql+pymysql", "mariadb": "mariadb+pymysql"}


def with_driver(url: URL) -> URL:
    """Return the URL with quorumlog's default driver for its database, unless the URL already names a driver."""
    return url.set(drivername=DRIVERS.get(url.drivername, url.drivername))
