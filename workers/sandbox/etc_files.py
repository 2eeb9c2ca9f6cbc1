"""The files that programs expect on any Linux machine. They are made up, to keep the host's private."""

import os
from collections.abc import Mapping

from codeconvoy.workers.sandbox.launcher.places import NOBODY

ETC_FILES: Mapping[str, str] = {
    "passwd": f"agent:x:{NOBODY}:{NOBODY}:agent:/home/agent:/bin/sh\n",
    "group": f"agent:x:{NOBODY}:\n",
    # Programs look up the name that the kernel reports.
    "hosts": f"127.0.0.1 localhost {os.uname().nodename}\n",
    "hostname": "localhost\n",
    # Nothing listens there, so a query fails as it does offline.
    "resolv.conf": "nameserver 127.0.0.1\noptions timeout:1 attempts:1\n",
    "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\nservices: files\nprotocols: files\n",
    "machine-id": "c0dec0de00004000800000000000c0de\n",
    "shells": "/bin/sh\n/bin/bash\n",
    # Debian's launcher fails without this. Chromium's own sandbox needs namespaces, which ours refuses.
    "chromium.d/codeconvoy": 'export CHROMIUM_FLAGS="$CHROMIUM_FLAGS --no-sandbox"\n',
}
"""The text of each file, by its path below /etc."""
USUAL_LINKS: Mapping[str, str] = {"/etc/mtab": "/proc/self/mounts", "/var/tmp": "/tmp"}
"""The target of each symlink."""
