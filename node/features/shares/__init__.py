"""Share groups on the leader of a partition: sessions, reads of the log, the stored state, dead-letter records.

Change here: when deliveries are loaded, stored and dropped. Their rules are in `coordinators/deliveries/`.
"""
