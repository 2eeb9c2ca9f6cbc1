"""The tasks of the service role `merge`, and of roles whose agents merge."""
