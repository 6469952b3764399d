"""`quorumlog recover`: makes the data directories of a new cluster from the bucket of a lost one. No node runs meanwhile.

    heads (old prefix) -> plan -> transfer (to the new prefix) -> cut -> completion -> image -> disk (the data directory)

The *old prefix* is the lost cluster's part of the object store, and is only read. The *new prefix* is that of the new cluster.
A *head* is an object that is replaced at each change: a manifest, the list of a backup, the metadata or the upload watermarks.
The *cut* is the set of offsets at which the partitions must end so that no transaction is restored in part.
Start with restoration.py, which runs the steps.

Change here: what a restore needs of a new kind of state. `node/features/tiering/backups.py` writes what is read here.
"""
