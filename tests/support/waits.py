"""The one limit for a test's waits."""

WAIT_SECONDS = 240.0
"""How long a test waits for something that must happen, and holds back something that it will release.

It only ends a hang, and measures nothing: a busy machine is ten times slower than an idle one.
"""
