"""The messages that coding agents get."""
