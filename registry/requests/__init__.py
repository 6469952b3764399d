"""The functions that decide the registry's requests: one file for each family of paths.

Change here: what the registry answers to a path, and which records it logs.
"""
