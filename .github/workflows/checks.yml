# Runs the jobs of .ci/jobs.toml, each on a machine of its own: those of `.ci/run` for each change, the core jobs of
# `make nightly` each night, and those of `make weekly` on Saturdays. Each suite can also be started by hand.
#
# Some jobs need the real order lines. Set the repository's variable REAL_EVENTS_URL to the address of that file
# (CONTRIBUTING.md describes it); without it, these jobs fail and say why. A pull request from a fork gets no variables, so there
# they only say what was not run.

name: Checks
on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
    - cron: "47 5 * * 6" # SUITE repeats this text
  workflow_dispatch:
    inputs:
      suite:
        type: choice
        options: [nightly, weekly, ci]
        default: nightly

permissions:
  contents: read

env:
  SUITE: ${{ inputs.suite || (github.event.schedule == '47 5 * * 6' && 'weekly') || (github.event.schedule && 'nightly') || 'ci' }}

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        shell: python
        run: |
          import json, os, tomllib
          with open(".ci/jobs.toml", "rb") as catalogue, open(os.environ["GITHUB_OUTPUT"], "a") as output:
              print("jobs=" + json.dumps(list(tomllib.load(catalogue)[os.environ["SUITE"]])), file=output)

  run:
    needs: list
    name: ${{ matrix.job }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150 # each job also has its own, shorter limit
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
    env:
      JOB: ${{ matrix.job }}
      QUORUMLOG_REAL_EVENTS: /var/tmp/online-retail.csv.gz
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades build the released commits
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/foreign/franz_go/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Download the real order lines
        if: vars.REAL_EVENTS_URL != ''
        env:
          URL: ${{ vars.REAL_EVENTS_URL }}
        run: curl --fail --silent --show-error --location --output "$QUORUMLOG_REAL_EVENTS" "$URL"
      - name: Restore the seeds that have found the planted bugs
        if: matrix.job == 'planted-bugs'
        uses: actions/cache/restore@v4
        with:
          path: build/planted-bugs
          key: planted-bugs-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: planted-bugs-
      # Root installs packages, and may create the mounts and networks of the chaos tests.
      - if: env.SUITE == 'ci'
        env:
          IS_STRICT: ${{ !github.event.pull_request.head.repo.fork }}
        run: sudo --preserve-env env PATH="$PATH" CI="$IS_STRICT" .ci/run "$JOB"
      - if: env.SUITE != 'ci'
        run: sudo --preserve-env env PATH="$PATH" make "$SUITE" JOB="$JOB"
      - name: Save these seeds, also after a failure
        if: always() && matrix.job == 'planted-bugs'
        uses: actions/cache/save@v4
        with:
          path: build/planted-bugs
          key: planted-bugs-${{ github.run_id }}-${{ github.run_attempt }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.job }}
          path: build/jobs

  other-systems:
    name: ${{ matrix.system }}, Python ${{ matrix.python }}
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        system: [macos-15, windows-2025]
        python: ["3.14"]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: python -m pip install ".[testing]"
      - if: runner.os == 'macOS'
        run: for last in 2 3; do sudo ifconfig lo0 alias "127.0.0.$last"; done
      - run: python -m tests.platforms here
