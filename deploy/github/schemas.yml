# Copy this file to .github/workflows/ of the repository with your schemas. They are in its directory `schemas`.
#
# pull request   compares the schemas with those of the target branch. Problems are shown beside the changed lines.
# main           registers what is new. If a schema is incompatible with those in the registry, nothing is registered.

name: Schemas
on:
  pull_request:
    paths: ["schemas/**"]
  push:
    branches: [main]
    paths: ["schemas/**"]

permissions:
  contents: read

env:
  QUORUMLOG: https://packages.example/quorumlog-0.5.0-py3-none-any.whl # the wheel of a release, where you keep it

jobs:
  check:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    permissions:
      contents: read
      security-events: write # for the report
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 2 # the merge of the pull request, and the target branch, which is its first parent
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - run: pip install "$QUORUMLOG"
      - run: quorumlog schema check schemas --against HEAD^1 --output sarif > schemas.sarif
      - uses: github/codeql-action/upload-sarif@v4
        if: success() || failure()
        with:
          sarif_file: schemas.sarif

  register:
    if: github.event_name == 'push'
    runs-on: ubuntu-latest
    concurrency: schemas
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - run: pip install "$QUORUMLOG"
      - run: quorumlog schema import schemas
        env:
          QUORUMLOG_REGISTRY: ${{ vars.SCHEMA_REGISTRY }}
          QUORUMLOG_REGISTRY_LOGIN: ${{ secrets.SCHEMA_REGISTRY_LOGIN }}
