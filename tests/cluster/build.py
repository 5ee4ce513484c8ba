"""Builds the nuncio binaries that the caller did not supply."""

import os
import subprocess
from pathlib import Path

from .wait import ClusterError

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
OLD_RELEASE = "0d731e0"


def build_current() -> Path:
    return cargo_build(ROOT, TARGET, {})


def build_old_release() -> Path:
    source = TARGET / "cluster" / OLD_RELEASE
    source.mkdir(parents=True, exist_ok=True)
    archive = subprocess.run(["git", "archive", OLD_RELEASE], cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        raise ClusterError(f"this checkout lacks {OLD_RELEASE}: run `git fetch --unshallow`, or pass --old BINARY")
    # The files get the commit's time, so a repeated build has nothing to compile.
    subprocess.run(["tar", "--extract"], cwd=source, input=archive.stdout, check=True)
    return cargo_build(source, source / "target", {"NUNCIO_COMMIT": OLD_RELEASE})


def cargo_build(source: Path, target: Path, environment: dict[str, str]) -> Path:
    environment = {**os.environ, **environment, "SQLX_OFFLINE": "true", "CARGO_TARGET_DIR": str(target)}
    for command in [str(ROOT / "scripts/toolchain")], ["cargo", "build", "--locked", "--bin", "nuncio"]:
        if subprocess.run(command, cwd=source, env=environment, check=False).returncode:
            raise ClusterError(f"could not build nuncio in {source}")
    return target / "debug/nuncio"
