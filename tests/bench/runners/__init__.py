"""How long a good change waits at the gate of a fleet with several runners."""
