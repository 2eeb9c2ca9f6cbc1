"""`convoy tickets`: polls labelled issues, and starts and steers a job for each.

`schemas.ticket.life` decides what to do about an issue, and this package carries it out.
"""
