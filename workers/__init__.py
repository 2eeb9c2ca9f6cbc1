"""The workers of a fleet: agents, checks, merges and git, and the runtime that brings them their tasks."""

from codeconvoy.schemas.deprecated.modules import find_moved_modules

find_moved_modules()
