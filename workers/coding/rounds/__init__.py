"""Does a task's round with a coding agent: sets it up, judges its work, and stores its draft.

Begin with `agent`. `agent_setup` provides the sandbox and the checkout. `editing` runs a round of edits, and
lists its steps. `reviewing` runs reviewers and testers.
"""
