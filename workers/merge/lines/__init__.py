"""Splits, classifies, compares and merges lines of text, without parsing them."""
