"""Carries the data of format 0 (commit f9bd88a) over to today's logs. Only `convoy migrate` imports this."""
