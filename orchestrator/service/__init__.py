"""The orchestrator itself: accepts submissions, dispatches the tasks of jobs, and serves their metrics.

`submissions` passes valid jobs and commands to the `jobs` log. `orchestrator` folds that log, and
`output_writer` writes the resulting records.
"""
