"""Diagnosis of a cluster, a group or a permission: it reads facts through the admin client, and turns them into findings.

Change here: a finding, and its sentence.
"""
