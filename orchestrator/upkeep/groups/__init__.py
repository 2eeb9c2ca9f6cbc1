"""Starts, admits and cancels the jobs of groups, as `schemas.group.life` decides."""
