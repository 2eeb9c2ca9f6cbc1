"""Pure functions that find out whether a change weakens the tests or the check."""
