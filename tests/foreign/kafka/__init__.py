"""Apache Kafka's own integration tests, run against quorumlog. They are downloaded as compiled jars.

    __main__ -> Worker -> | network namespace: java/Runner -> a test -> java/BrokerServer -> isolated.py -> nodes in memory |

The classes in java/ come first in the classpath, and replace Kafka's servers. The tests' clients connect to the nodes.
"""
