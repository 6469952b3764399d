"""The headers by which producers delay and cancel records, and the names by which clients request the waiting ones."""

DELIVER_AT = "deliver-at"
DELIVER_AFTER = "deliver-after-ms"
DELIVER_ID = "deliver-id"
DELIVER_CANCEL = "deliver-cancel"
DELAYED_UNTIL = "delayed-until"  # of a delivered record
OFFSET_ID = "@"  # followed by the offset that the producer was answered, it is an id of every delayed record
ID_BYTES_MAX = 255

STATE = "quorumlog.delay.state"  # for DescribeConfigs: counts of each partition
WAITING = "quorumlog.delay.waiting"  # the same, with a JSON query after a colon: records
