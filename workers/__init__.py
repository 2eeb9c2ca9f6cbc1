"""Everything that does the tasks of a job. docs/design/source.md lists the folders in their order."""

from codeconvoy.schemas.deprecated.modules import find_moved_modules

find_moved_modules()
