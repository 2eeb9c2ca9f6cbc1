"""The runtime of every process: the Kafka bus, the Redis store, the engines and the projection."""
