"""Topics: one protocol, fulfilled by Kafka and by a broker in memory."""
