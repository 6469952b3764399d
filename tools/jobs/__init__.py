"""Runs the jobs of `.ci/run`, `make nightly` and `make weekly`. Each has a time limit, and a failure stops no other job.

Add a job to .ci/jobs.toml, and a program that it needs to needs.py.
"""
