"""Change capture: the rows of a database's tables, and all their changes, as events in the log.

`quorumlog cdc run` uses it. docs/reference/cdc.md describes the events.

change_capture                  copies the tables, follows the stream, commits, and retries after failures
position, streaming, events     decide which events are sent: pure, tested without a database
source                          what a capture needs of a database
postgres/, mysql/, mongodb/     one such source each; they do not know each other
kinds, envelope, writers        how rows appear in events
publisher                       writes events and positions to the cluster
topics                          creates the topics, and notices the deletion of one
cluster_calls                   the waits and final errors that those two share
verifying, comparison, reading  check that replaying the topics gives the rows of the tables

Change here: what is captured; the format of events.
"""

CLIENT_ID = "quorumlog-cdc"
