"""How each agent's program is found, configured and started, and how its events are read."""
