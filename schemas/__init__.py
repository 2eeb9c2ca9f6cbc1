"""The contents of the logs: typed records, their encoding, topics and keys, and the two pure folds.

Imports nothing else of codeconvoy. Only `encoding.schema_registry` uses the network.

The modules at the top define the records. `workspace` folds `proposals`, and `job` folds `jobs`. `encoding`
converts records to bytes, and `deprecated` keeps old names working.
"""

from codeconvoy.schemas.deprecated.modules import find_moved_modules

find_moved_modules()
