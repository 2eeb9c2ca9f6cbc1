#!/bin/sh
# The image's ssh and ssh-keygen. Both refuse a user id without an account, so this gives them one.
set -eu
uid=$(id -u)
if ! getent passwd "$uid" >/dev/null; then
    export LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD="${TMPDIR:-/tmp}/passwd-$uid" NSS_WRAPPER_GROUP=/etc/group
    # Several may run at once, so the file appears whole.
    echo "convoy:x:$uid:$(id -g)::/home/convoy:/bin/sh" >"$NSS_WRAPPER_PASSWD.$$"
    mv "$NSS_WRAPPER_PASSWD.$$" "$NSS_WRAPPER_PASSWD"
fi
exec "/usr/bin/${0##*/}" "$@"
