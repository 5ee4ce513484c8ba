"""The faults. Each runs under load, starts with a healthy deployment, and restarts what it stopped."""

import time
from collections.abc import Callable

from .deployment import Deployment
from .verdict import AT_MOST_ONCE
from .wait import wait_for

# How long a broker node stays down, so that recovery cannot depend on its return.
DOWNTIME_SECONDS = 10


def upgrade(deployment: Deployment) -> None:
    """Follows the changelog: first the new version on every worker, and then the new settings."""
    for worker in deployment.workers:
        worker.stop()
        deployment.start_with_old_settings(worker, deployment.binaries.current)
    for worker in deployment.workers:
        worker.stop()
        deployment.start_with_cluster_settings(worker)


def no_fault(_: Deployment) -> None:
    """Measures the pauses that the machine's own load causes."""
    time.sleep(DOWNTIME_SECONDS)


def kill_queue_leader(deployment: Deployment) -> None:
    node = deployment.broker.leader(f"nuncio.{AT_MOST_ONCE}")
    node.kill()
    time.sleep(DOWNTIME_SECONDS)
    for worker in deployment.workers:
        worker.wait_until_ready()
    node.start()


def restart_nodes(deployment: Deployment) -> None:
    for node in deployment.broker.nodes:
        node.stop()
        node.start()
        deployment.wait_until_healthy()


def switchover(deployment: Deployment) -> None:
    deployment.database.switch_over()


def kill_primary(deployment: Deployment) -> None:
    database = deployment.database
    member = database.primary()
    member.kill()
    wait_for("a new primary", lambda: database.query("select pg_current_wal_lsn()"))
    for worker in deployment.workers:
        worker.wait_until_ready()
    member.start()


def kill_standby(deployment: Deployment) -> None:
    member = deployment.database.standby()
    member.kill()
    deployment.database.standby()
    member.start()


# The upgrade is first, because the old release treats every promotion as a gap.
SCENARIOS: dict[str, Callable[[Deployment], None]] = {
    "upgrade": upgrade,
    "no-fault": no_fault,
    "kill-queue-leader": kill_queue_leader,
    "restart-nodes": restart_nodes,
    "switchover": switchover,
    "kill-primary": kill_primary,
    "kill-standby": kill_standby,
}
