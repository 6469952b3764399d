"""`quorumlog partitions`: how records spread over the partitions of a topic.

Change here: how hot partitions and the results of a verification are printed.
"""
