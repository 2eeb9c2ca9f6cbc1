"""Tasks of coding agents: `executor` picks the kind of work, and `runs` sets up the agent for it."""
