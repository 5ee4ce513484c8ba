"""The local machine: a private directory, free ports, and child processes that end with the run."""

import contextlib
import os
import pwd
import random
import signal
import socket
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from string import Template

from .wait import TIMEOUT_SECONDS, ClusterError

TEMPLATES = Path(__file__).parent / "config"

# Below the range from which the kernel takes ports for outgoing connections, so a stopped server gets its port back.
PORTS = range(12_000, 20_000)

# The caller's settings for Postgres, RabbitMQ, Python or a proxy must not reach the servers.
BASE_ENVIRONMENT = {"PATH": os.environ["PATH"] + ":/usr/sbin", "LC_ALL": "C.UTF-8"}


class Process:
    """A server in its own process group."""

    def __init__(self, name: str, child: subprocess.Popen[bytes]) -> None:
        self.name = name
        self.pid = child.pid
        self._child = child

    def require_running(self) -> None:
        if (code := self._child.poll()) is not None:
            raise ClusterError(f"{self.name} exited with code {code}; see {self.name}.log")

    def stop(self) -> int:
        """Shuts it down gracefully, and returns its exit code."""
        self.require_running()
        self._child.terminate()
        try:
            return self._child.wait(TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            raise ClusterError(f"{self.name} did not stop within {TIMEOUT_SECONDS} s of SIGTERM") from None

    def suspend(self) -> None:
        """Its connections stay open and new ones are accepted, but nothing responds."""
        self.require_running()
        os.killpg(self._child.pid, signal.SIGSTOP)

    def resume(self) -> None:
        os.killpg(self._child.pid, signal.SIGCONT)

    def kill(self) -> None:
        if self._child.poll() is None:
            os.killpg(self._child.pid, signal.SIGKILL)
            self._child.wait()


class Host:
    """Starts servers in `directory`. `cleanup` kills them, in reverse order."""

    def __init__(self, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.directory = directory
        self.cleanup = cleanup
        self._ports = random.sample(PORTS, len(PORTS))

    def free_port(self) -> int:
        while self._ports:
            port = self._ports.pop()
            with socket.socket() as probe, contextlib.suppress(OSError):
                probe.bind(("127.0.0.1", port))
                return port
        raise ClusterError(f"no free port from {PORTS.start} to {PORTS.stop}")

    def render(self, template: str, owner: str, **values: object) -> Path:
        """Writes a file from config/ with its `$placeholders` filled in."""
        path = self.directory / f"{owner}-{template}"
        path.write_text(Template((TEMPLATES / template).read_text()).substitute(values))
        path.chmod(0o644)
        return path

    def start(
        self,
        name: str,
        command: Sequence[str | Path],
        environment: Mapping[str, str] | None = None,
        user: pwd.struct_passwd | None = None,
    ) -> Process:
        # If this program is killed and cannot clean up, the kernel stops its servers.
        launcher = ["setpriv", "--pdeathsig=TERM"]
        if user:
            launcher += [f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups"]
        with (self.directory / f"{name}.log").open("ab") as log:
            child = subprocess.Popen(
                [*launcher, *command],
                cwd=self.directory,
                env={**BASE_ENVIRONMENT, **(environment or {})},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        process = Process(name, child)
        self.cleanup.callback(process.kill)
        return process

    def run(self, command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> str:
        """Runs a command to completion, and returns its output."""
        name = Path(command[0]).name
        try:
            return subprocess.run(
                command,
                cwd=self.directory,
                env={**BASE_ENVIRONMENT, **(environment or {})},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=TIMEOUT_SECONDS,
                check=True,
            ).stdout
        except subprocess.CalledProcessError as error:
            raise OSError(f"{name} failed: {error.stderr.strip()}") from None
        except subprocess.TimeoutExpired:
            raise TimeoutError(f"{name} did not finish within {TIMEOUT_SECONDS} s") from None
