"""The two engines, one of which drives every consumer of the fleet.

`fold_engine` folds a log into states in Redis, for a consumer as declared in `fold_consumer`. `pool_engine`
runs slow tasks concurrently, for a `handler`. The other modules are parts of these two.
"""
