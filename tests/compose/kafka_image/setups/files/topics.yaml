topics:
  orders:
    partitions: 6
    replication_factor: 3
