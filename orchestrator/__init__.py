"""Jobs, the processes of a fleet, operations, and the command line."""

from codeconvoy.schemas.deprecated.modules import find_moved_modules

find_moved_modules()
