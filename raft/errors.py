"""The errors of the quorum: a frame it cannot accept, storage it must not use, and a failure that ends the process."""


class BadFrame(ValueError):
    """The error for a peer's frame that violates the schema or its bounds. The frame was dropped and changed nothing."""


class StorageRefused(ValueError):
    """The error for unusable storage: it is not formatted, or was formatted for another cluster, node or set of voters."""


class Fatal(BaseException):
    """The error for failed storage or a broken invariant: the process must stop before it sends or answers anything.

    It is a BaseException. Thus no `except Exception` on the way out keeps a node alive whose durable state is unknown.
    """


class DiskRolledBack(Fatal):
    """The fatal error of a voter whose disk was rolled back to an older copy, and so lacks entries that the voter acknowledged.

    The Quorum gives the disk a new storage id, so the cluster treats it as another disk. The process must restart.
    """
