"""All servers and workers of a run."""

import contextlib
import json
from collections.abc import Sequence
from pathlib import Path

from .host import Host
from .postgres import Database
from .provider import Provider
from .rabbitmq import Broker, amqp_url
from .verdict import Message, Row
from .wait import WaitTimeoutError, wait_for
from .workers import WORKERS, Worker


class Deployment:
    def __init__(self, host: Host, nuncio: Path, *, synchronous: bool) -> None:
        self.nuncio = nuncio
        self.database = Database(host, synchronous=synchronous)
        self.broker = Broker(host)
        self.provider = Provider(host, nuncio)
        self.workers = [Worker(host, f"worker{n}", self.database.url, self.provider) for n in range(1, WORKERS + 1)]

    def start(self) -> None:
        self.database.start()
        self.broker.start()
        self.database.wait_until_healthy()
        for worker in self.workers:
            self._start_worker(worker)
        self.wait_until_healthy()

    def _start_worker(self, worker: Worker) -> None:
        worker.start(self.nuncio, amqp_url(self.broker.nodes), synchronous_replication=self.database.synchronous)

    def restart(self, worker: Worker, database_url: str) -> None:
        worker.stop()
        worker.database_url = database_url
        self._start_worker(worker)

    def wait_until_healthy(self) -> None:
        self.database.wait_until_healthy()
        for worker in self.workers:
            worker.wait_until_ready()
        self.broker.wait_until_healthy(consumers=WORKERS)

    def drain(self, messages: Sequence[Message]) -> None:
        """Waits until nothing more will be sent. After a timeout, the verdict reports what is missing."""

        def is_drained() -> bool:
            settled = {key for key, row in self.rows().items() if row.phase not in {"queued", "sending"}}
            # A redelivered or republished copy may still be in a queue.
            return all(message.key in settled for message in messages) and not any(
                queue.messages for queue in self.broker.queues()
            )

        with contextlib.suppress(WaitTimeoutError):
            wait_for("the backlog to be sent", is_drained)

    def has_claims(self, worker: Worker) -> bool:
        """Whether the ledger has a request of this worker without an outcome."""
        claims = self.database.query(
            "select count(*) from notification n join process p on p.id = token_process(n.owner)"
            f" where n.phase = 'sending' and p.pid = {worker.pid}"
        )
        return int(claims) > 0

    def rows(self) -> dict[str, Row]:
        rows = self.database.query(
            "select coalesce(json_object_agg(key, json_build_array(phase, possible_duplicates)), '{}')"
            " from notification"
        )
        return {key: Row(*columns) for key, columns in json.loads(rows).items()}
