"""The implementation of the bus on Kafka.

`bus` creates each `consumer`, `producer` and `reader`, and `client` has their shared settings and errors. A
consumer's callbacks are in `rebalances`, and `broker_check` detects that it has lost its broker.
"""
