"""The faults. Each runs under load, starts with a healthy deployment, and restarts what it stopped."""

import time
from collections.abc import Callable

from .deployment import Deployment
from .verdict import AT_MOST_ONCE, CHANNELS
from .wait import wait_for

# How long a server stays down, so that recovery cannot depend on its return.
DOWNTIME_SECONDS = 10
# How long a restarted worker runs before a fault, so that it has requests in flight.
SETTLE_SECONDS = 2
# How long a statement that has passed a proxy may take to commit.
COMMIT_SECONDS = 1
# Long enough for a worker's leases to expire, and for it to return its deliveries.
CUT_OFF_SECONDS = 70


def no_fault(_: Deployment) -> None:
    """Measures the pauses that the machine's own load causes."""
    time.sleep(DOWNTIME_SECONDS)


def restart_workers(deployment: Deployment) -> None:
    """One after the other, as after a change of the configuration."""
    for worker in deployment.workers:
        deployment.restart(worker, worker.database_url)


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


def hang_queue_leader(deployment: Deployment) -> None:
    broker = deployment.broker
    node = broker.leader(f"nuncio.{AT_MOST_ONCE}")
    others = [other for other in broker.nodes if other is not node]
    # Workers choose their nodes at random.
    while not broker.consumers(node):
        deployment.restart(deployment.workers[0], deployment.database.url)
    node.suspend()
    wait_for(f"the cluster to give up {node.name}", lambda: any(other.has_given_up(node) for other in others))
    everyone = len(deployment.workers) * len(CHANNELS)
    wait_for(f"the consumers to leave {node.name}", lambda: sum(map(broker.consumers, others)) >= everyone)
    # If it resumed, the cluster would be partitioned.
    node.kill()
    node.start()


def hang_primary(deployment: Deployment) -> None:
    """Nothing closes the workers' connections, so only their own timeouts move them to the new primary."""
    database = deployment.database
    url, _ = database.start_relay("relay-all")
    for worker in deployment.workers:
        deployment.restart(worker, url)
    time.sleep(SETTLE_SECONDS)
    member = database.primary()
    member.suspend()
    for worker in deployment.workers:
        worker.wait_until_unready()
    for worker in deployment.workers:
        worker.wait_until_ready()
    time.sleep(DOWNTIME_SECONDS)
    # As a watchdog would.
    member.kill()
    member.start()


def cut_off_worker(deployment: Deployment) -> None:
    """One worker reaches the broker and the provider, but not the database, until others have taken over its rows."""
    database, worker = deployment.database, deployment.workers[0]
    url, relay = database.start_relay("relay-one")
    deployment.restart(worker, url)
    before = deployment.rows()

    def suspend_during_request() -> bool:
        relay.suspend()
        time.sleep(COMMIT_SECONDS)
        if deployment.has_claims(worker):
            return True
        relay.resume()
        return False

    wait_for(f"{worker.name} to have a request in flight", suspend_during_request)
    worker.wait_until_unready()

    def is_taken_over() -> bool:
        rows = [row for key, row in deployment.rows().items() if row != before.get(key)]
        return any(row.phase == "parked" or row.possible_duplicates for row in rows)

    time.sleep(CUT_OFF_SECONDS)
    wait_for(f"rows of {worker.name} to be parked or resent", is_taken_over)
    relay.resume()


SCENARIOS: dict[str, Callable[[Deployment], None]] = {
    "no-fault": no_fault,
    "restart-workers": restart_workers,
    "kill-queue-leader": kill_queue_leader,
    "restart-nodes": restart_nodes,
    "switchover": switchover,
    "kill-primary": kill_primary,
    "kill-standby": kill_standby,
    "hang-queue-leader": hang_queue_leader,
    "hang-primary": hang_primary,
    "cut-off-worker": cut_off_worker,
}

# A worker that is cut off between a claim's commit and its response sends nothing, and the others cannot know that.
MAY_PARK_UNSENT = {"cut-off-worker"}
