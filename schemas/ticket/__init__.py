"""The life of a ticket that comes from an issue: what the intake sees, and what it does next."""
