"""The command line."""

import argparse
import os
from pathlib import Path

from .scenarios import SCENARIOS


class Options(argparse.Namespace):
    only: list[str]
    nuncio: Path | None
    rate: int
    asynchronous: bool
    json: bool


def parse() -> Options:
    parser = argparse.ArgumentParser(
        prog="scripts/cluster",
        description="Tests nuncio under load while RabbitMQ nodes and Postgres servers fail.",
        epilog="Exit codes: 0 passed, 1 a requirement was violated, 2 invalid arguments or an incomplete run.",
    )
    add = parser.add_argument
    add("--only", type=scenarios, default=list(SCENARIOS), metavar="NAME,...", help=f"of {', '.join(SCENARIOS)}")
    add("--nuncio", type=binary, metavar="BINARY", help="the version to test (default: build this checkout)")
    add("--rate", type=rate, default=100, metavar="N", help="messages per second, 1 to 1000 (default: 100)")
    add("--asynchronous", action="store_true", help="use asynchronous standbys, with which kill-primary fails")
    add("--json", action="store_true", help="print JSON")
    return parser.parse_args(namespace=Options())


def scenarios(text: str) -> list[str]:
    names = text.split(",")
    if unknown := [name for name in names if name not in SCENARIOS]:
        raise argparse.ArgumentTypeError(f"unknown scenario '{unknown[0]}'; expected {', '.join(SCENARIOS)}")
    return [name for name in SCENARIOS if name in names]


def binary(text: str) -> Path:
    path = Path(text).resolve()
    if not path.is_file() or not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return path


def rate(text: str) -> int:
    if not 1 <= int(text) <= 1000:
        raise argparse.ArgumentTypeError("expected 1 to 1000")
    return int(text)
