"""Runs the finder of a campaign, and reads the problems that it lists."""
