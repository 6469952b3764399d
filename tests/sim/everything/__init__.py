"""The workload `everything`: each topic draws its own features, and a run can end with a disaster recovery drill."""
