"""The workload `mirror`: two clusters on one loop, one of which copies the other."""
