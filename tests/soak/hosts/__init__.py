"""The soak of sick hosts and a failing git server."""
