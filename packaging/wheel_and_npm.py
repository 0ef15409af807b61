#!/usr/bin/env python3
"""Packs the two binaries as a wheel and as an npm package, and prints their paths. `cargo xtask package` calls it.

Both are marked as private, so that the public registries refuse them.
"""

import argparse
import base64
import hashlib
import json
import platform
import shutil
import stat
import subprocess
import tempfile
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
BINARIES = ["cnosdb", "cnosdb-cli"]
LEGAL_FILES = ["LICENSE", "NOTICE"]
SUMMARY = "A time-series SQL database that speaks PostgreSQL: the server and its client"
NPM_CPUS = {"x86_64": "x64", "aarch64": "arm64"}


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


def make_wheel(binaries: Path, out: Path, version: str, glibc: str) -> Path:
    tag = f"py3-none-manylinux_{glibc.replace('.', '_')}_{platform.machine()}"
    scripts, info = f"cnosdb-{version}.data/scripts", f"cnosdb-{version}.dist-info"
    metadata = ["Metadata-Version: 2.4", "Name: cnosdb", f"Version: {version}", f"Summary: {SUMMARY}"]
    metadata += ["License-Expression: Apache-2.0", *(f"License-File: {name}" for name in LEGAL_FILES)]
    metadata += ["Classifier: Private :: Do Not Upload", ""]
    files = {f"{scripts}/{name}": (binaries / name).read_bytes() for name in BINARIES}
    files |= {f"{info}/licenses/{name}": (ROOT / name).read_bytes() for name in LEGAL_FILES}
    files[f"{info}/METADATA"] = "\n".join(metadata).encode()
    files[f"{info}/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: cnosdb\nRoot-Is-Purelib: false\nTag: {tag}\n".encode()
    record = "".join(record_line(name, content) for name, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    wheel = out / f"cnosdb-{version}-{tag}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (stat.S_IFREG | (0o755 if name.startswith(scripts) else 0o644)) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return wheel


def make_npm_package(binaries: Path, out: Path, version: str) -> Path:
    manifest = {
        "name": "cnosdb",
        "version": version,
        "description": SUMMARY,
        "license": "Apache-2.0",
        "private": True,
        "os": ["linux"],
        "cpu": [NPM_CPUS[platform.machine()]],
        "libc": ["glibc"],
        "bin": {name: name for name in BINARIES},
    }
    with tempfile.TemporaryDirectory() as folder:
        for file in [*(binaries / name for name in BINARIES), *(ROOT / name for name in LEGAL_FILES)]:
            shutil.copy(file, folder)
        Path(folder, "package.json").write_text(json.dumps(manifest, indent=2) + "\n")
        command = ["npm", "pack", "--offline", "--loglevel=error", f"--pack-destination={out.resolve()}"]
        return out / subprocess.check_output(command, cwd=folder, text=True).strip()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, help="the directory of the stripped binaries")
    parser.add_argument("out", type=Path, help="where the packages go")
    parser.add_argument("version")
    parser.add_argument("glibc", help="the oldest glibc that the binaries run on, such as 2.35")
    given = parser.parse_args()
    if not shutil.which("npm"):
        parser.error("npm is missing: apt install npm")
    print(make_wheel(given.binaries, given.out, given.version, given.glibc))
    print(make_npm_package(given.binaries, given.out, given.version))


if __name__ == "__main__":
    main()
