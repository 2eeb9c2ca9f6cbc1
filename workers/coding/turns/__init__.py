"""Runs an agent in its sandbox and watches it, one turn at a time.

`agent_run` repeats a `turn` until the work is accepted. `inbox` holds the user's messages, and `loops`
detects repeated tool calls. `run_reporter` and `transcript` show the work to users.
"""
