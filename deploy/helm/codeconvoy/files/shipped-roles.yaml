# What the templates know of the roles that ship. A test compares it with the source.
codingAgents: [aider, claude-code, codex, copilot, gemini, opencode]
# Tasks at once in one process, for roles that differ from the default of 4.
concurrency:
  merge: 32
