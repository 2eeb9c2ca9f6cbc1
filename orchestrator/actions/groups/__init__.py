"""Carries out the decisions of `schemas.group.life`, and records what users want for a target."""
