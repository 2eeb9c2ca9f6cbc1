"""The roles of a fleet: where they are declared, and the agents that do their work.

`registry` loads the roles, `factory` makes their agents, and `handlers` builds each worker's handler from the
`worker_settings`. `start_check` and `codemod_check` find mistakes before the first task.
"""
