"""The rules of a campaign: an ordinary job whose tasks come from a finder.

`tasks` starts tasks as agents become free, after the `groundwork`, and `task_goal` writes their goals.
`accepted` leaves out false positives. `end` decides the outcome, and `memory` passes failures on to a retry.
"""
