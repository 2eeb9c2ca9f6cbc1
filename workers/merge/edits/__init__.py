"""Finds what an edit has done: the lines that it adds and removes, its renames, and its moves."""
