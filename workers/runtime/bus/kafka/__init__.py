"""The implementation of the bus on Kafka.

`bus` creates each `consumer`, `producer` and `reader`, and `client` has their shared settings and errors. A
consumer's callbacks are in `rebalances`. `broker_check` detects a consumer that has lost its broker, and
`assignment_check` detects a consumer group in which no member has a partition.
"""
