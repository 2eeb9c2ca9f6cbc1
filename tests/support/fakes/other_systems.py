"""A script that runs `convoy` as the system in its first argument would."""

PRETEND = """
import builtins, re, sys, types
system = sys.argv.pop(1)
LACKS = {
    "darwin": r"O_PATH|O_TMPFILE|sched_.*|pidfd_.*|memfd_create|.etxattr|CLONE_.*",
    "win32": r"O_(PATH|DIRECTORY|NOFOLLOW|CLOEXEC|NONBLOCK)|get[ueg]+id|environb|killpg|AF_UNIX|poll"
    r"|SIG(HUP|KILL|USR.|WINCH)",
}[system]
usual = builtins.__import__

class Other(types.ModuleType):
    def __getattr__(self, name):
        if re.fullmatch(LACKS, name):
            raise AttributeError(name)
        return system if name == "platform" else getattr(sys.modules[self.__name__], name)

def pretending(name, globals=None, locals=None, fromlist=(), level=0):
    if (globals or {}).get("__name__", "").startswith("codeconvoy"):
        if system == "win32" and name in ("fcntl", "pwd", "grp", "resource", "termios", "tty", "pty"):
            raise ModuleNotFoundError(name)
        if name in ("os", "sys", "signal", "socket", "select"):
            return Other(usual(name).__name__)
    return usual(name, globals, locals, fromlist, level)

builtins.__import__ = pretending
from codeconvoy.orchestrator.__main__ import main
main()
"""
