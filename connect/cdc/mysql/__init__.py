"""MySQL and MariaDB as a source: a consistent snapshot, then the binary log, as a replica reads it.

source, snapshot, refresh               the copy, and how it meets the stream
catalog, settings, checks               what the server has, and whether it can be captured
connection, dump                        the two protocols
stream, held                            from events of the binary log to changes
statements                              which tables a statement changes: pure, like all below
history                                 earlier keys and dropped columns of the tables
gtids                                   positions
table_map, cells, binary_json           from bytes of the binary log to the texts that a query returns
columns                                 from these texts to Debezium's types

Change here: which settings are needed; how their types appear.
"""
