"""Push subscriptions: topics that gateways deliver to URLs, each through a share group. docs/features/push.md is the guide.

stored (a subscription in the cluster) -> control (create, pause, rotate, delete) and status

Change here: what a user can do with a subscription. The delivery is in web/gateway/push/.
"""
