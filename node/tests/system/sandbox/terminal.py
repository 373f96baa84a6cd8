"""Uses `run --sandbox` from a shell in a terminal of its own. The argument is `octeliumctl`."""

import os
import pty
import sys
import termios
from pathlib import Path

COMMAND = """
import ctypes, errno, os, signal, termios
assert not signal.pthread_sigmask(signal.SIG_BLOCK, [])
libc = ctypes.CDLL(None, use_errno=True)
for request in termios.TIOCSTI, termios.TIOCSTI | 1 << 32, termios.TIOCLINUX:
    assert libc.ioctl(0, ctypes.c_ulong(request), b" ") == -1 and ctypes.get_errno() == errno.EPERM

signals = [signal.SIGINT, signal.SIGQUIT, signal.SIGWINCH, signal.SIGCONT]
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print("ready")
for expected in signals:
    assert signal.sigwait(signals) == expected
    print(expected.name, os.get_terminal_size().columns)
assert input() == "suspend"
os.kill(os.getpid(), signal.SIGSTOP)
assert signal.sigpending() == {signal.SIGCONT}
print("continued")
raise SystemExit(7)
"""

Path("command.py").write_text(COMMAND)
shell, terminal = pty.fork()
if shell == 0:
    os.execve("/bin/bash", ["bash", "--norc", "--noediting"], {**os.environ, "PS1": "code $?>", "CTL": sys.argv[1]})


def press(keys, expected):
    os.write(terminal, keys.encode())
    seen = b""
    while not seen.endswith(expected.encode()):
        assert not (seen.endswith(b">") and b"code " in seen[-9:]), (keys, expected, seen)
        seen += os.read(terminal, 1)


press("", "code 0>")
# The kernel echoes a key after it has sent its signal, so `^C` could land within the line that reports it.
press("stty -echo\n", "code 0>")
press("$CTL run --sandbox -- python3 command.py\n", "ready\r\n")
press("\x03", "SIGINT 0\r\n")
press("\x1c", "SIGQUIT 0\r\n")
termios.tcsetwinsize(terminal, (30, 101))
press("", "SIGWINCH 101\r\n")
press("\x1a", "code 148>")
press("fg\n", "SIGCONT 101\r\n")
press("suspend\n", "code 148>")
press("fg\n", "continued")
press("", "code 7>")

press("$CTL run --sandbox -- sed s/one/two/\none\n", "two\r\n")
press("\x03", "code 130>")
os.close(terminal)
os.waitpid(shell, 0)
