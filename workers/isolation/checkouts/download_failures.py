"""Recognises a `prepare` that has failed because of the network or a server, and may succeed next time."""

import re

from codeconvoy.schemas.errors import AgentError

RETRY_SECONDS = (2.0, 8.0)
"""The pause before each further attempt."""
NO_VERSIONS = "from versions: none"
"""pip prints this if its index answers with an error, but also if the package does not exist."""
_TRANSIENT = re.compile(
    r"E(?:CONN(?:RESET|REFUSED|ABORTED)|(?:SOCKET)?TIMEDOUT|AI_AGAIN|NETUNREACH|INTEGRITY|429|50[0234])\b"
    r"|connection (?:was )?(?:reset|refused|aborted|closed|broken|timed out)|socket hang up|broken pipe"
    r"|(?:read|operation|request|connect) timed? ?out|(?:i/o|handshake) timeout|timeout was reached"
    r"|ReadTimeout|IncompleteRead|RemoteDisconnected|(?:unexpected|early) EOF|empty reply from server"
    r"|temporary failure in name resolution|spurious network error|transfer closed|premature end of"
    r"|(?:HTTP\S*|status|code|error|response|got)\W{1,4}(?:408|429|50[0234])\b"
    r"|bad gateway|service (?:temporarily )?unavailable|gateway time-?out|too many requests"
    rf"|too many (?:429|50[0234]) error responses|{NO_VERSIONS}(?![\s\S]*can't connect to)"
    r"|500 internal server error|codeconvoy: can't connect to",
    re.IGNORECASE,
)
_PERMANENT = re.compile(r"certificate verify failed|is not a public web server", re.IGNORECASE)


class DownloadFailed(AgentError):
    """A `prepare` has failed because of the network, in every attempt. No edit is to blame."""

    def __init__(self, failure: str, cause: str) -> None:
        self.remedy = (
            f"The network or a package index failed ({cause}), and `prepare` was retried "
            f"{len(RETRY_SECONDS)} times. Check the connection and the mirror settings, then try again"
        )
        super().__init__(f"{failure}\n{self.remedy}")
        self.failure, self.cause = failure, cause


def transient_failure(output: str) -> str:
    """Return the words that show a failed download which may be retried; empty if there are none."""
    found = None if _PERMANENT.search(output) else _TRANSIENT.search(output)
    return found[0].removeprefix("codeconvoy: ").removesuffix(" to") if found else ""
