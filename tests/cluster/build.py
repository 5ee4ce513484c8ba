"""Builds nuncio, unless the caller supplied a binary."""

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
