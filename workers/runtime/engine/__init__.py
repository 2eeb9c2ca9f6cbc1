"""The two engines, one of which drives every consumer of the fleet."""
