"""The interface of agents, and those that need no checkout: models, rule sets and programs."""
