"""The code that every process runs on: the clients of Kafka and Redis, and the loops that consume topics.

`bus` reads and writes Kafka topics. `engine` has the two consumer loops: one runs tasks, and one folds a
topic's records into states. `store` keeps those states in Redis. `projection` lays out and reads the states
of workspaces and jobs that all processes share.
"""
