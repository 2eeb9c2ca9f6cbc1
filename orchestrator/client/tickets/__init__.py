"""The intake, which carries out the decisions of `schemas.ticket.life`."""
