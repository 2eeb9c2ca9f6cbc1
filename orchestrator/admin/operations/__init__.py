"""Tools for operators: find faults, rebuild, forget, retry dead letters.

`doctor` collects the findings of the `*_health` modules. `rebuild`, `forget` and `dead_letters` change stored
data, and `rights` lists the ACLs that processes need.
"""
