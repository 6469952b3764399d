"""Finds the partitions that get most of a topic's records, the keys that cause it, and fields that would be better keys.

report.examine -> sample.pieces -> Reader.read -> SpaceSaving, Fields -> skew.verdict

Change here: how hot partitions and their keys are found.
"""
