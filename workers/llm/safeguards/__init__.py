"""The safeguards around every model call: budget, retries, breaker, rate limit. Begin with `chain`.

Each safeguard is a provider that wraps another, and `chain` puts them in order. Breakers, rate limits and
budgets share their state with the fleet through `shared_state`.
"""
