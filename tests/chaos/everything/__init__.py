"""The chaos workload `everything`: random features on each topic, faults, and then a migration to a second cluster."""
