"""Authentication, authorization, quotas and the audit log.

The package decides from the cluster image. It does no I/O, and takes the time and random bytes as arguments.

Change here: the decision about a permission; the meaning of a rule or of a quota.
"""
