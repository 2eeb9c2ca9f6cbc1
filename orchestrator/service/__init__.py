"""The orchestrator itself: accepts submissions, dispatches the tasks of jobs, and serves their metrics."""
