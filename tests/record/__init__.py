"""Records what a released commit stores and prints, for the tests of upgrades."""
