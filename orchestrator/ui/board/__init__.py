"""The board: a live view of a fleet in the browser. It has the views and actions of the command line.

`server` routes the requests that `guard` accepts to `pages` or `actions`. `rendering` turns a page into HTML,
and `live` sends its updates.
"""
