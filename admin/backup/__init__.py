"""Backup of topics to files, and their restore into a cluster. See `Creation` in create.py, `check` in verify.py, and restore.py.

Change here: the format of backups; what is restored (the table in steps.py).
"""
