"""`Gateway`: the application, and the server that runs it."""

from fastapi import FastAPI

from quorumlog.web.server import Server
from quorumlog.web.settings import Listening


class Gateway(Server):
    """The cluster need not be up. Raises InvalidInput."""

    def __init__(self, settings: Listening) -> None:
        super().__init__("gateway", FastAPI(docs_url=None, redoc_url=None), settings)
