"""Review comments on a diff's lines or on goals: storing unsent ones, sending them, showing them."""
