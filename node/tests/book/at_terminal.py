"""Runs a command on a terminal, and answers its question with what a second command prints. Arguments: COMMAND ANSWERING."""

import contextlib
import os
import pty
import subprocess
import sys

child, terminal = pty.fork()
if child == 0:
    os.execvp("bash", ["bash", "-c", sys.argv[1]])
shown = b""
# Reading fails once the command has closed the terminal.
with contextlib.suppress(OSError):
    while part := os.read(terminal, 4096):
        shown += part
        if shown.endswith(b"[y/N] "):
            os.write(terminal, subprocess.check_output(["bash", "-c", sys.argv[2]]))
print(shown.decode())
print("exit status", os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
