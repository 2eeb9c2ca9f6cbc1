"""The runtime of every process: the Kafka bus, the Redis store, the engines and the projection.

An `engine` consumes a topic of the `bus`, and a fold keeps its states in the `store`. `projection` has the
folds whose states other processes read.
"""
