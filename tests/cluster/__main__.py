"""Starts the deployment, runs the scenarios, reports, and cleans up."""

import contextlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from . import report
from .build import ROOT, TARGET, build_current
from .deployment import Deployment
from .host import Host
from .load import publishing
from .options import Options, parse
from .scenarios import MAY_PARK_UNSENT, SCENARIOS
from .verdict import Message, Verdict, judge
from .wait import ClusterError

LOGS = TARGET / "cluster/logs"
STOP_SIGNALS = [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]

# Load before each fault and after the recovery.
MARGIN_SECONDS = 3


def main() -> int:
    options = parse()
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    verdicts: dict[str, Verdict] = {}
    error = None
    with contextlib.ExitStack() as cleanup:
        try:
            run_scenarios(start_deployment(options, cleanup), options, verdicts)
        except (ClusterError, OSError, subprocess.CalledProcessError) as cause:
            error = str(cause)
        except KeyboardInterrupt:
            error = "interrupted"
        finally:
            for number in STOP_SIGNALS:
                signal.signal(number, signal.SIG_IGN)
    if options.json:
        print(report.as_json(verdicts, error))
    elif verdicts:
        print(report.as_table(verdicts))
    if error:
        log(f"error: {error}")
        return 2
    return 0 if report.has_passed(verdicts, error) else 1


def start_deployment(options: Options, cleanup: contextlib.ExitStack) -> Deployment:
    subprocess.run([ROOT / "scripts/test-tools", "cluster"], check=True)
    nuncio = options.nuncio or build_current()
    # Not in the checkout, which the user postgres may be unable to reach.
    directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="nuncio-cluster-")))
    directory.chmod(0o711)
    cleanup.callback(save_logs, directory)
    log(f"starting the servers and workers in {directory}")
    deployment = Deployment(Host(directory, cleanup), nuncio, synchronous=not options.asynchronous)
    deployment.start()
    return deployment


def run_scenarios(deployment: Deployment, options: Options, verdicts: dict[str, Verdict]) -> None:
    """Updates `verdicts` after each scenario, so that an incomplete run still reports them."""
    ports = [node.port for node in deployment.broker.nodes]
    published: dict[str, list[Message]] = {}
    for name in options.only:
        log(f"running {name}")
        with publishing(name, ports, options.rate) as published[name]:
            time.sleep(MARGIN_SECONDS)
            SCENARIOS[name](deployment)
            deployment.wait_until_healthy()
            time.sleep(MARGIN_SECONDS)
        deployment.drain(published[name])
        # A fault can also lose or repeat the messages of an earlier scenario.
        rows, arrivals = deployment.rows(), deployment.provider.arrivals()
        for scenario, messages in published.items():
            verdicts[scenario] = judge(messages, arrivals, rows, may_park_unsent=scenario in MAY_PARK_UNSENT)
        log(f"{name}: {report.summarize(verdicts[name])}")


def save_logs(directory: Path) -> None:
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    for path in directory.glob("*.log"):
        shutil.copy(path, LOGS)
    log(f"the logs are in {LOGS}")


def log(message: str) -> None:
    # UTC, like the workers' logs.
    print(f"cluster: {time.strftime('%H:%M:%S', time.gmtime())} {message}", file=sys.stderr)


sys.exit(main())
