"""The bus, through which processes read and write topics.

`protocol` defines the interface, and `kafka` implements it. The other modules work with any bus: they convert
records, read ranges, check sizes, build dead letters and pass on trace contexts.
"""
