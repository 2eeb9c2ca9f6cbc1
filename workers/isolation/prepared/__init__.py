"""The stored results of a job's `prepare`, and the caches of its builds."""
