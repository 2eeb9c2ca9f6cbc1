"""What every process runs on: the Kafka bus, the Redis store, the engines and the projection."""
