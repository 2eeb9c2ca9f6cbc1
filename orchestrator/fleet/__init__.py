"""Settings, connections and readers of the logs, for every process and command.

`connection` turns the `settings` into a `Fleet`, which holds the clients of Kafka and Redis.
"""
