"""Object stores: their contract, and the real servers of `make weekly JOB=stores`."""
