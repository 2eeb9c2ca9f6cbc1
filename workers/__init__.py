"""Everything that consumes: engines, roles, projector, conflict detector, resolution."""

from codeconvoy.schemas.deprecated.modules import find_moved_modules

find_moved_modules()
