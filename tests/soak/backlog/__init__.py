"""The soak of tickets: twelve issues go to their end with no terminal."""
