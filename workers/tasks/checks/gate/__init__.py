"""The gate: checks queued proposals together, and lands those that pass. Begin with `gate`."""
