"""The safeguards around every model call: budget, retries, breaker, rate limit. Begin with `chain`."""
