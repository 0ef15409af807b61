#!/usr/bin/env python3
"""Lets a new clone reuse the build of an earlier one: source_times.py save | restore

Cargo compiles what is newer than its last build, and in a new clone that is everything. `save` notes the content and
the time of each source in the target directory. `restore` gives unchanged sources those times, and others the present.
"""

import hashlib
import json
import os
import subprocess
import sys
from pathlib import Path

TARGET = Path(os.environ["CARGO_TARGET_DIR"])
SAVED = TARGET / "source-times.json"


def digests() -> dict[str, str]:
    """Returns one for each tracked file, and for the names in each directory, which a build script may watch."""
    names = subprocess.run(["git", "ls-files", "-z"], stdout=subprocess.PIPE, check=False).stdout.split(b"\0")
    files = [path for name in names if (path := Path(os.fsdecode(name))).is_file()]
    contents = {path: path.read_bytes() for path in files}
    for folder in {folder for path in files for folder in path.parents}:
        contents[folder] = b"\0".join(sorted(os.listdir(bytes(folder))))
    return {str(path): hashlib.sha256(content).hexdigest() for path, content in contents.items()}


def save() -> None:
    sources = {path: (digest, os.stat(path).st_mtime_ns) for path, digest in digests().items()}
    TARGET.mkdir(parents=True, exist_ok=True)
    SAVED.with_suffix(".new").write_text(json.dumps({"root": os.getcwd(), "sources": sources}))
    SAVED.with_suffix(".new").replace(SAVED)


def move_paths(fingerprint: Path, earlier_root: str) -> None:
    """Lets a fingerprint name the files of this clone, or removes it if it names anything else of the earlier one."""
    earlier, present = os.fsencode(earlier_root + "/"), os.fsencode(os.getcwd() + "/")
    content, *rests = fingerprint.read_bytes().split(earlier)
    for rest in rests:
        # Each path follows its length, which has four bytes.
        name_length = int.from_bytes(content[-4:], "little") - len(earlier)
        if not (0 < name_length <= len(rest) and os.path.isfile(rest[:name_length])):
            fingerprint.unlink()
            return
        content = content[:-4] + (len(present) + name_length).to_bytes(4, "little") + present + rest
    if rests:
        status = fingerprint.stat()
        fingerprint.write_bytes(content)
        os.utime(fingerprint, ns=(status.st_atime_ns, status.st_mtime_ns))


def restore() -> None:
    fingerprints = list(TARGET.glob("*/build/*/*/fingerprint/*"))
    # A later build may have compiled other sources.
    if not SAVED.exists() or any(one.stat().st_mtime_ns > SAVED.stat().st_mtime_ns for one in fingerprints):
        return
    saved = json.loads(SAVED.read_text())
    # Cargo has the full path of a file outside of a crate, and would look for its changes in the earlier clone.
    if saved["root"] != os.getcwd():
        for one in fingerprints:
            if one.name.startswith("dep-"):
                move_paths(one, saved["root"])
    for path, digest in digests().items():
        match saved["sources"].get(path):
            case [earlier, time] if earlier == digest:
                os.utime(path, ns=(time, time))
            case _:
                os.utime(path)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["save"]:
            save()
        case ["restore"]:
            restore()
        case _:
            sys.exit(__doc__)
