"""Checks how real clients react to errors injected with `Cluster.fail`. `table.py` lists the cases."""
