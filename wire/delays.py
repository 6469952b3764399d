"""The headers by which producers delay and cancel records."""

DELIVER_PREFIX = b"deliver-"  # of the next four
DELIVER_AT = "deliver-at"
DELIVER_AFTER = "deliver-after-ms"
DELIVER_ID = "deliver-id"
DELIVER_CANCEL = "deliver-cancel"
REQUEST_HEADERS = frozenset({DELIVER_AT, DELIVER_AFTER, DELIVER_CANCEL})  # in any case; a topic obeys or refuses them
DELAYED_UNTIL = "delayed-until"  # of a delivered record
OFFSET_ID = "@"  # every delayed record also has the id "@OFFSET", with the offset from the produce response
ID_BYTES_MAX = 255
