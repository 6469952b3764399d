"""Mirrors: topics that the nodes copy from another cluster, with their offsets. docs/features/mirror.md is the guide.

plan (what a new mirror would do) -> control (create, pause, delete) -> ending (promote, fail over); status serves all of them
broker_settings and omissions complete the preview
standby plans and starts a mirror of everything, also in the reverse direction; kinship tells it which direction is right

Change here: what an operator can do with a mirror. The copying is in node/features/mirror/.
"""
