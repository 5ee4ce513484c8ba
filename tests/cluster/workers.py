"""The nuncio processes."""

from pathlib import Path

from .host import Host, Process
from .local_http import request
from .postgres import Database
from .provider import Provider
from .wait import ClusterError, wait_for

WORKERS = 4


class Worker:
    _process: Process

    def __init__(self, host: Host, name: str, database: Database, provider: Provider) -> None:
        self.name = name
        self._host = host
        self._database = database
        self._provider = provider
        self._port = host.free_port()

    def start(self, nuncio: Path, broker_url: str, *, synchronous_replication: bool) -> None:
        config = self._host.render(
            "nuncio.toml",
            self.name,
            port=self._port,
            provider_port=self._provider.port,
            # Omitted rather than false, because the old release rejects the key.
            replication="synchronous_replication = true" if synchronous_replication else "",
        )
        environment = {"NUNCIO_DATABASE_URL": self._database.url, "NUNCIO_AMQP_URL": broker_url}
        self._process = self._host.start(self.name, [nuncio, "run", "--config", config], environment)
        self.wait_until_ready()

    def stop(self) -> None:
        if code := self._process.stop():
            raise ClusterError(f"{self.name} exited with code {code} on SIGTERM; see {self.name}.log")

    def wait_until_ready(self) -> None:
        """Fails if the process has exited: a worker must survive every fault without a restart."""

        def is_ready() -> bool:
            self._process.require_running()
            request(self._port, "/readyz")
            return True

        wait_for(f"{self.name} to be ready", is_ready)
