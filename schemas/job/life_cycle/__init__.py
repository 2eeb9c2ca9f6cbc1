"""How a job begins and ends.

`beginning` leads from the submission through the `preflight` to the first tasks, and `ending` decides the
final status. Before and after the work, `following` moves the result onto the user's branch. `restore`
brings back a job that has ended on another log.
"""
