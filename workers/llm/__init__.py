"""Calls to models, and the safeguards around each: budget, retries, circuit breaker, rate limits.

`provider` defines a call. `providers` sends it to a model's API, with `clouds` for the clouds' formats, and
`safeguards` wraps each provider. `proxy` passes coding agents' requests through the same safeguards.
"""
