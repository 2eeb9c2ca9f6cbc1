"""Tools for operators: find faults, rebuild, forget, retry dead letters."""
