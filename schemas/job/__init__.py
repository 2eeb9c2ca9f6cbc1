"""The job's fold: it decides from the facts on `jobs` which task comes next.

`fold` passes each fact to its rule. A rule changes the job's `state` through a `step`, which also collects
the commands that result. `rounds` handles the outcome of a task's round. The other rules are in folders:

    planning     a planner's further turns, and the revisions of its plan
    timing       deadlines and pauses
    steering     users' commands and messages
    life_cycle   how a job begins and ends
    scheduling   which tasks may start
    campaign     tasks that come from a finder
    reviews      the stages that a change passes: votes and tests
    branch       the way of a change through the gate and onto the branch
"""
