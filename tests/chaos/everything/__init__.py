"""The workload `everything`: random features on each topic, faults, and a drill that moves to a second cluster."""
