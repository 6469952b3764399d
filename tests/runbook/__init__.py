"""Test scenarios that inject the fault of each entry in docs/runbook.md, and then follow the entry's steps exactly.

pages.py           reads the entries and their commands
scenarios.py       finds the scenarios and the commands that they run; lists what has no scenario
alerts.py          evaluates the alert rules with Prometheus
on_call.py         the operator, who watches the alert and runs the commands
test_coverage.py   compares the page with the scenarios; CI runs it
test_*.py          the scenarios; `make weekly JOB=runbook` runs them
"""
