"""Mounts host directories as an overlay's lower layers: `layer SOCKET USER MOUNTS RENAMES PATH...`.

The files of each PATH then appear in the sandbox, and writes stay there. USER and MOUNTS are descriptors of
the sandbox's namespaces. Because one overlay covers everything, these folders are not mount points: they can
be removed, and their files moved. If RENAMES is 1, nothing is mounted unless `renames` works here.
"""

import os
import sys

from .places import MEMORY, NODEV, NOSUID, STAGE, STRICTATIME, SetUpError, call, libc, mount, send_descriptors
from .rename_filter import pause_renames


def main(argv: list[str]) -> None:
    number, user, mounts, renames, *directories = argv[1:]
    try:
        for descriptor in (user, mounts):
            call("setns", libc.setns(int(descriptor), 0))
        if int(renames):
            pause_renames()
        os.makedirs(work := f"{MEMORY}/work", exist_ok=True)
        # Before Linux 6.6 this fails on tmpfs, and an overlay could not make a removed folder again.
        os.setxattr(work, "user.probe", b"")
        # By descriptor, since a path may hold commas and colons, which separate options.
        lower = ":".join(f"/proc/self/fd/{os.open(path, os.O_PATH)}" for path in directories)
        options = f"userxattr,xino=off,lowerdir={lower},upperdir={STAGE},workdir={work}"
        mount("overlay", STAGE, "overlay", NOSUID | NODEV | STRICTATIME, options)
        send_descriptors(int(number), [os.open(STAGE, os.O_RDONLY | os.O_DIRECTORY)])
    except (OSError, SetUpError) as error:
        sys.exit(str(error))
    os._exit(0)
