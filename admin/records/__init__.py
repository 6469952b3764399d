"""Reading and writing records. confluent-kafka moves them; `Admin` finds the partitions and offsets.

Change here: where a pass begins and ends; what a gap is; the formats of lines; filters; the headers of dead-letter records.
"""
