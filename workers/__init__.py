"""The workers, which do the tasks of a job.

`roles` builds a worker from its settings. `tasks` takes each task and writes its result. Agents are in
`coding` and `agents`, and `gate` checks their proposals. SOURCE.md lists all folders.
"""

from codeconvoy.schemas.deprecated.modules import find_moved_modules

find_moved_modules()
