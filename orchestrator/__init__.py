"""Jobs, the processes of a fleet, operations, and the command line.

`ui` has the front ends. They read through `views`, change jobs through `actions`, and start them through
`client`. `job_file` validates jobs, and `service` drives them to their end. `hosting` runs the processes,
`fleet` has their settings and connections, and `admin` has the operator's tools.
"""

from codeconvoy.schemas.deprecated.modules import find_moved_modules

find_moved_modules()
