"""How features and coordinators reach a partition: writes, scans, tasks and reports (docs/architecture/features.md).

Change here: what each append, each read in the background, or each work of a leader must do.
"""
