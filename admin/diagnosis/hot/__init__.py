"""Whether one partition gets most of a topic, because of which key, and which field would be a better key.

report.examine -> sample.pieces -> Reader.read -> SpaceSaving, Fields -> skew.verdict

Change here: how hot partitions and their keys are found.
"""
