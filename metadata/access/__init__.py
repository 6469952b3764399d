"""Access control in the metadata: access control lists, credentials, delegation tokens and quotas.

Change here: which rules, users and quotas are accepted.
"""
