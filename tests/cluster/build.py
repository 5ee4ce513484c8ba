"""Builds the nuncio binaries that the caller did not supply."""

import os
import subprocess
from pathlib import Path

from .wait import ClusterError

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()


def build_current() -> Path:
    environment = {**os.environ, "SQLX_OFFLINE": "true", "CARGO_TARGET_DIR": str(TARGET)}
    for command in [str(ROOT / "scripts/toolchain")], ["cargo", "build", "--locked", "--bin", "nuncio"]:
        if subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode:
            raise ClusterError(f"could not build nuncio in {ROOT}")
    return TARGET / "debug/nuncio"


def build_previous_release() -> Path:
    built = subprocess.run([ROOT / "scripts/previous-release", "dev"], stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode:
        raise ClusterError("could not build the previous release; pass --old BINARY")
    return Path(built.stdout.strip())
