"""Running programs, waiting for conditions and reporting failures."""

import os
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

K8S = Path(__file__).resolve().parent.parent
REPOSITORY = K8S.parent
CHART = K8S / "chart"
COMMAND_SECONDS_MAX = 600


class Failure(Exception):
    """A command or an expectation failed."""


class Skipped(Exception):
    """This machine lacks what the command needs."""


def skip(reason):
    """Reports a skipped command or check, or exits with an error if OCTELIUM_TEST_TOOLS is set."""
    if "OCTELIUM_TEST_TOOLS" in os.environ:
        sys.exit(f"OCTELIUM_TEST_TOOLS forbids skipping: {reason}")
    print(f"skipped: {reason}")


def run(*command, stdin="", **options):
    """Returns the command's standard output, or raises a Failure with all that it wrote."""
    command = [str(word) for word in command]
    data = stdin.encode() if isinstance(stdin, str) else stdin
    try:
        done = subprocess.run(command, input=data, capture_output=True, timeout=COMMAND_SECONDS_MAX, **options)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Failure(str(error)) from error
    if done.returncode != 0:
        raise Failure(f"{shlex.join(command)}: exit code {done.returncode}\n{(done.stdout + done.stderr).decode(errors='replace')}")
    return done.stdout.decode()


def expect(condition, problem):
    if not condition:
        raise Failure(problem)


def expect_refusal(words, call, *arguments, **options):
    """Expects that `call` fails with a message that holds `words`."""
    try:
        call(*arguments, **options)
    except Failure as failure:
        # The first line repeats the command.
        expect(words in str(failure).partition("\n")[2], f"expected `{words}` in: {failure}")
    else:
        raise Failure(f"expected a refusal with `{words}`: {arguments} {options}")


def wait_for(what, probe, seconds=120, interval=0.5):
    """Calls `probe` until it returns something true. A probe that fails counts as "not yet"."""
    deadline = time.monotonic() + seconds
    while True:
        reason = ""
        try:
            if found := probe():
                return found
        except (Failure, OSError) as error:
            reason = f": {error}"
        expect(time.monotonic() < deadline, f"waited {seconds} s in vain for {what}{reason}")
        time.sleep(interval)


def run_main(main):
    """Runs a command's main function. Signals unwind it, so that it cleans up."""
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    sys.stdout.reconfigure(line_buffering=True)
    try:
        main()
    except Skipped as reason:
        skip(reason)
    except Failure as failure:
        sys.exit(f"{Path(sys.argv[0]).name}: {failure}")
