"""The processes of a fleet: their components, health and metrics."""
