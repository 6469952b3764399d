"""Tests of the object store backends, including the real servers of `make weekly JOB=stores`."""
