"""Schemas in a registry, in files and in git, and whether new ones are compatible.

    files -> directory.read_directory -> SchemaFile -> checking.check(earlier schemas) -> Outcome

Change here: how schemas are found, compared, exported and imported; records as JSON.
"""
