"""The description of a pull request, and what it waits for."""
