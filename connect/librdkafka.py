"""A logger that discards librdkafka's log lines."""

import logging

SILENT = logging.Logger("librdkafka")  # for clients whose problems the program reports itself
SILENT.addHandler(logging.NullHandler())
