"""A whole fleet on one machine, with its broker and Redis.

A command finds or starts the fleet through `reservations`, and `life_cycle` runs it. `service_choice` picks
the broker and Redis, `service_keeper` restarts them, and `supervisor` restarts the fleet's own processes.
"""
