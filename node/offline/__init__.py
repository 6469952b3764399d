"""The tools that work on the files of a stopped node. A running node needs none of them.

    formatting.py     `quorumlog format`    prepares a data directory
    voters.py         `quorumlog voters`    shows a voter's state, and admits new disks
    doctor.py         `quorumlog doctor`    examines a data directory
    log_files/        `quorumlog log`       reads segment files, also for `quorumlog stray`
    store_rebuild/    `quorumlog rebuild`   derives the store from the segments again
    bucket_restore/   `quorumlog recover`   makes a data directory from the bucket of a lost cluster

Change here: one of these commands. A new one also needs an entry in `node/__main__.py`.
"""
