"""Renews tokens, chooses the certificates to trust, and removes secrets from output."""
