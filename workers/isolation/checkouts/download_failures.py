"""Recognises a `prepare` that has failed because of the network or a server, and may succeed next time."""

import re

RETRY_SECONDS = (2.0, 8.0)
"""The pause before each further attempt."""
_TRANSIENT = re.compile(
    r"E(?:CONN(?:RESET|REFUSED|ABORTED)|(?:SOCKET)?TIMEDOUT|AI_AGAIN|NETUNREACH|INTEGRITY|429|50[0234])\b"
    r"|connection (?:was )?(?:reset|refused|aborted|closed|broken|timed out)|socket hang up|broken pipe"
    r"|(?:read|operation|request|connect) timed? ?out|(?:i/o|handshake) timeout|timeout was reached"
    r"|ReadTimeout|IncompleteRead|RemoteDisconnected|(?:unexpected|early) EOF|empty reply from server"
    r"|temporary failure in name resolution|spurious network error|transfer closed|premature end of"
    r"|(?:HTTP\S*|status|code|error|response|got)\W{1,4}(?:408|429|50[0234])\b"
    r"|bad gateway|service (?:temporarily )?unavailable|gateway time-?out|too many requests"
    r"|500 internal server error|codeconvoy: can't connect to",
    re.IGNORECASE,
)
_PERMANENT = re.compile(r"certificate verify failed|is not a public web server", re.IGNORECASE)


def transient_failure(output: str) -> str:
    """Return the words that show a failed download which may be retried; empty if there are none."""
    found = None if _PERMANENT.search(output) else _TRANSIENT.search(output)
    return found[0].removeprefix("codeconvoy: ").removesuffix(" to") if found else ""
