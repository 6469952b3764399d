"""Finding and repairing the damage of one replica, without destroying a last copy. `node/repair/` schedules and runs this work.

    work.py, stamp.py, ports.py    the form of a step, the changes that stop it, and what it needs of the node
    health.py                      the states of a replica, and the next step in each
    steps.py                       the steps of a repair, with segment_patcher.py and hidden_batches.py
    diverged_copy.py, saving.py    copies for `stray/`
    serving.py                     reads for the repair of another replica
    scrubbing.py, digesting.py     the searches for damage and for differences

Change here: which copies are safe to use, what is saved before a truncation, how replicas are compared.
"""
