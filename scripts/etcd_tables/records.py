"""Files in a directory of records. They are replaced atomically, so that a run can resume after any interruption."""

import json
from pathlib import Path
from typing import Any


def read_turns(record: Path) -> list[Any]:
    path = record / "events.jsonl"
    events = [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []
    return [event for event in events if event["event"] == "round"]


def write_json(path: Path, value: object) -> None:
    new = path.with_suffix(".new")
    new.write_text(json.dumps(value))
    new.replace(path)


def save_versions(versions: dict[str, str], records: Path) -> None:
    """A resumed run lists every version that has taken part."""
    path = records / "versions.json"
    saved = json.loads(path.read_text()) if path.exists() else {}
    for name, version in versions.items():
        if version not in saved.setdefault(name, version).split("; "):
            saved[name] += f"; {version}"
    write_json(path, saved)
