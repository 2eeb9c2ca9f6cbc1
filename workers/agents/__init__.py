"""The interface of agents, and the agents that need no checkout: models, rule sets and programs.

`model`, `codemod` and `command_agent` implement the interface in `contract`. `validators` checks answers.
"""
