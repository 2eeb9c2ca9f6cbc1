"""The workers, the conflict detector, the projector, and the runtime of every process.

`runtime` has the clients of Kafka and Redis, and the two engines that consume topics. `consumers` has the
projector, the detector, which decides which proposals land, and the gate, which checks them.

`roles` builds a worker from its settings. `tasks` takes each task and writes its result. Agents are in
`coding` and `agents`, and `merge` joins their edits. SOURCE.md lists all folders.
"""
