"""Keeps the names of earlier versions working: modules, job fields, options and metrics."""
