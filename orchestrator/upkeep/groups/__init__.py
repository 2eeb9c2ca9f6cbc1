"""Carries out the decisions of `schemas.group.life`."""
