"""Makes every Python that has this folder on its PYTHONPATH look like the system in IMITATED_PLATFORM: darwin or win32.

The names and files that such a system lacks are hidden from everyone. Only this project and ``platformdirs`` see the other
``sys.platform``, because other libraries would look for modules that were not built here.
"""

import errno
import importlib
import os
import re
import sys
import types

PLATFORM = os.environ["IMITATED_PLATFORM"]
LINUX_ONLY = {
    "os": r"pidfd_open|P_PIDFD|memfd_create|MFD_.*|sched_([gs]et(affinity|param|scheduler)|rr_.*)|fdatasync"
    r"|POSIX_FADV_.*|pipe2|eventfd.*|timerfd.*|splice|copy_file_range|.*xattr|[gs]etres[ug]id|getrandom|unshare|setns|CLONE_.*"
    r"|waitid|posix_f(allocate|advise)|O_(PATH|TMPFILE|DIRECT|NOATIME|LARGEFILE|RSYNC)",
    "signal": r"pidfd_send_signal|sigtimedwait|sigwaitinfo|SIG(RTMIN|RTMAX|PWR|POLL|CLD|STKFLT)",
    "select": r"epoll|EPOLL.*|POLLRDHUP",
    "socket": r"AF_(NETLINK|PACKET|VSOCK)|SOCK_(CLOEXEC|NONBLOCK)|SO_(PEERCRED|PASSCRED|MARK|PRIORITY|DOMAIN|PROTOCOL)"
    r"|SCM_CREDENTIALS|MSG_(MORE|ERRQUEUE|CMSG_CLOEXEC)|TCP_(KEEPIDLE|CORK|QUICKACK|INFO|USER_TIMEOUT)",
    "fcntl": r"F_([GS]ETPIPE_SZ|[GS]ETLEASE|[GS]ETSIG|OFD_.*|.*SEAL.*|NOTIFY)|FICLONE.*",
    "resource": r"prlimit|RUSAGE_THREAD|RLIMIT_(MSGQUEUE|NICE|RTPRIO|RTTIME|SIGPENDING)",
    "time": r"CLOCK_(BOOTTIME|TAI)|pthread_getcpuclockid",
}
UNIX_ONLY = {
    "os": r"fork|forkpty|register_at_fork|uname|gete?[ug]id|[gs]et(pgid|sid)|killpg|f?chown|statvfs|sysconf|mkfifo|getloadavg"
    r"|wait[34]|WNOHANG|O_(NONBLOCK|CLOEXEC|NOFOLLOW|DIRECTORY)",
    "signal": r"SIG(KILL|HUP|STOP|CONT|QUIT|PIPE|CHLD|ALRM|USR[12]|TSTP|WINCH)|alarm|setitimer|pthread_.*",
    "select": r"poll",
    "socket": r"AF_UNIX",
}
LINUX_FOLDERS = re.compile(r"/(proc|sys|dev/shm)(/|$)")
LINUX_FUNCTIONS = {"prctl", "syscall", "memfd_create", "setns", "unshare", "capget", "capset", "syncfs"}


def hide_names(patterns):
    for name, pattern in patterns.items():
        module = importlib.import_module(name)
        for attribute in [attribute for attribute in vars(module) if re.fullmatch(pattern, attribute)]:
            delattr(module, attribute)


def hide_path(path):
    if isinstance(path, str | bytes | os.PathLike) and LINUX_FOLDERS.match(os.fsdecode(path)):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), os.fspath(path))


def audit(event, arguments):
    if event in {"open", "os.listdir", "os.scandir", "os.mkdir"}:
        hide_path(arguments[0])
    elif event == "ctypes.dlsym" and arguments[1] in LINUX_FUNCTIONS:
        raise AttributeError(f"symbol not found: {arguments[1]}")


def without_linux_folders(function):
    def checked(path, *arguments, **options):
        hide_path(path)
        return function(path, *arguments, **options)

    for supporting in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if function in supporting:
            supporting.add(checked)
    return checked


def is_deceived():
    return sys._getframe(2).f_globals.get("__name__", "").startswith(("meshkit_chaos", "platformdirs"))


class OtherSys(types.ModuleType):
    @property
    def platform(self):
        return PLATFORM if is_deceived() else "linux"


hide_names({"select": LINUX_ONLY["select"]})  # before `socket` imports `selectors`
hide_names(LINUX_ONLY)
for function_name in ("stat", "lstat", "readlink"):
    setattr(os, function_name, without_linux_folders(getattr(os, function_name)))
access = os.access
os.access = lambda path, *arguments, **options: not LINUX_FOLDERS.match(str(path)) and access(path, *arguments, **options)
sys.addaudithook(audit)
del sys.platform  # optimised bytecode would read this entry, and skip the property
sys.__class__ = OtherSys
if PLATFORM == "darwin":
    linux = os.uname()
    mac = os.uname_result(("Darwin", linux.nodename, "24.0.0", "Darwin Kernel Version 24.0.0", "arm64"))
    os.uname = lambda: mac if is_deceived() else linux
else:
    importlib.import_module("subprocess")  # its Unix branch needs the names below
    hide_names(UNIX_ONLY)
    sys.modules.update(dict.fromkeys(("fcntl", "resource", "pwd", "grp", "termios")))
