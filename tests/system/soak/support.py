"""Commands, threads, HTTP and waiting."""

import http.client
import json
import os
import signal
import subprocess
import threading
import time

from tests.support.rig import Failure, Rig, expect

TIMEOUT_SECONDS = int(os.environ.get("DUNLIN_TIMEOUT", 400))
WITH_CHILDREN = {"start_new_session": True}  # lets a signal reach the children of a process
_began = time.monotonic()
_thread_errors = []


class Unavailable(Failure):
    """A server is away, busy or full. It may still have carried out the request."""


def say(text):
    print(f"{time.strftime('%T', time.gmtime())} {time.monotonic() - _began:5.0f} s  {text}")


def eventually(check, *arguments):
    """Repeats a check until it raises no Failure, and returns its result."""
    began = time.monotonic()
    announced = False
    while True:
        if _thread_errors:
            raise RuntimeError("a thread has failed") from _thread_errors[0]
        for rig in Rig.living:
            rig.supervise()
        try:
            return check(*arguments)
        except Failure as failure:
            waited = time.monotonic() - began
            if waited > TIMEOUT_SECONDS:
                raise
            if waited > 30 and not announced:
                say(f"still waiting: {failure}")
                announced = True
            time.sleep(min(0.1 + waited / 5, 5))  # polls with backoff


def in_background(function, *arguments):
    """Runs a function on a thread. An exception there ends the test."""
    def guarded():
        try:
            function(*arguments)
        except Exception as error:
            _thread_errors.append(error)
    threading.Thread(target=guarded, daemon=True).start()


def run(*command, **options):
    """Runs a command that must succeed, and returns its output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL,
                          timeout=TIMEOUT_SECONDS + 600, **options)
    expect(done.returncode == 0, f"{' '.join(words)}: {done.stdout[-500:]}{done.stderr}")
    return done.stdout


def request(port, path, body=None):
    """Returns the text of an answer. Posts the body if there is one, a dict as JSON."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request("GET" if body is None else "POST", path,
                           json.dumps(body) if isinstance(body, dict) else body)
        answer = connection.getresponse()
        text = answer.read().decode()
    except (OSError, http.client.HTTPException) as error:
        raise Unavailable(f":{port}{path}: {error!r}") from None
    finally:
        connection.close()
    if answer.status >= 300:
        kind = Unavailable if answer.status in (429, 503, 507) else Failure
        raise kind(f":{port}{path} {str(body or '')[:200]}: {answer.status} {text[:500]}")
    return text


def stop(rig, name, how=signal.SIGKILL):
    """Ends a process, which must have run until now."""
    rig.supervise()
    code = rig.stop(name, how)
    expect(how != signal.SIGTERM or code == 0, f"{name} stopped with the code {code}")
