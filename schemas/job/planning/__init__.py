"""Lets the coding agent that has planned a job revise its plan until the user's request is met.

Suppose that a planner has split "Add refunds" into the steps `api`, `storage` and `docs`.

1. `storage` lands, and its agent reports that partial refunds are missing. `turns` gives the planner a
   further turn: a new task, which continues the conversation, and gets the list of steps. `api` and `docs`
   go on meanwhile.
2. The planner answers with a new step, `partial`. That answer is a fact on the job's log, so a crash can
   neither lose nor repeat it. `revisions` starts the step, and records revision 1.
3. When no step is left, the check runs on the result, and the planner gets a turn with its output. If the
   planner changes the plan again, the job goes on. Otherwise its answer is the verdict, and the job ends.

The planner can't change a step that the user has removed, stopped or dropped.
"""
