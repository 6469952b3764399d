"""PostgreSQL as a source: a publication, a replication slot, and `pgoutput`. An address is an LSN.

source                  starts a capture, and connects the parts
connection, database    queries and waits; the slot and the publication
catalog                 the tables as they are now
verdicts                decides whether a table can be captured: pure
shapes                  the tables as the topics have them, and what a difference means: pure
tracker                 applies these decisions while the capture runs
snapshot                copies tables
following               reads the slot, and refreshes stale tables between its transactions
stream, decoding        turn the messages of `pgoutput` into changes
values, arrays, nulls   how values appear in events

Change here: slots and publications; how its types appear; what a change of a table causes.
"""
