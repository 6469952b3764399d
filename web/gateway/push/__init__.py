"""Delivers push subscriptions to their URLs. docs/features/push.md is the guide.

Pusher (which subscriptions run) -> SubscriptionDelivery (one of them) -> ShareClient (locked records)
                                                                       -> message_of -> ReceiverClient.post -> Flow (concurrency)

`allow`, `flow`, `waiting`, `reports`, `outages` and `message` compute, without I/O. Change here: what a receiver gets, and when.
"""

from .allow import AllowList
from .pusher import Pusher

__all__ = ["AllowList", "Pusher"]
