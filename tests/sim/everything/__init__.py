"""The workload `everything`, in which topics combine random features and a run can end with a recovery drill."""
