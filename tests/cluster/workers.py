"""The nuncio processes."""

from pathlib import Path
from urllib.error import HTTPError

from .host import Host, Process
from .local_http import request
from .provider import Provider
from .wait import ClusterError, wait_for

WORKERS = 4


class Worker:
    _process: Process

    def __init__(self, host: Host, name: str, database_url: str, provider: Provider) -> None:
        self.name = name
        self._host = host
        self.database_url = database_url
        self._provider = provider
        self._port = host.free_port()

    def start(self, nuncio: Path, broker_url: str, *, synchronous_replication: bool) -> None:
        config = self._host.render(
            "nuncio.toml",
            self.name,
            port=self._port,
            provider_port=self._provider.port,
            synchronous_replication=str(synchronous_replication).lower(),
        )
        environment = {"NUNCIO_DATABASE_URL": self.database_url, "NUNCIO_AMQP_URL": broker_url}
        self._process = self._host.start(self.name, [nuncio, "run", "--config", config], environment)
        self.wait_until_ready()

    @property
    def pid(self) -> int:
        return self._process.pid

    def stop(self) -> None:
        if code := self._process.stop():
            raise ClusterError(f"{self.name} exited with code {code} on SIGTERM; see {self.name}.log")

    def wait_until_ready(self) -> None:
        wait_for(f"{self.name} to be ready", self._is_ready)

    def wait_until_unready(self) -> None:
        wait_for(f"{self.name} to notice the fault", lambda: not self._is_ready())

    def _is_ready(self) -> bool:
        """Fails if the process has exited: a worker must survive every fault without a restart."""
        self._process.require_running()
        try:
            request(self._port, "/readyz")
        except HTTPError:
            return False
        return True
