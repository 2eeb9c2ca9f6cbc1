"""The questions, split votes and conflicts that wait for a person."""
