"""How features and coordinators use a partition: writes, scans, partition tasks and reports (docs/architecture/features.md).

Change here: what every append, every background read, or every task of a partition's leader must do.
"""
