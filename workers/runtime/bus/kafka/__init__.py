"""The implementation of the bus on Kafka.

`bus` creates each `consumer`, `producer` and `reader`, and `client` has their shared settings and errors. A
consumer's callbacks are in `rebalances`. `broker_check` detects that it has lost its broker, and
`assignment_check` that its group has no partitions.
"""
