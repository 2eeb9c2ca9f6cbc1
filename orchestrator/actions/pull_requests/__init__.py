"""Turns issues into goals, and the feedback on a pull request into follow-ups."""
