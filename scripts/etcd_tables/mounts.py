"""Makes files of this clone available to another user, who may not be able to enter it. Run under scripts/isolate."""

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def mounted(source: Path) -> Iterator[Path]:
    target = Path(tempfile.mkdtemp())
    subprocess.run(["mount", "--bind", "-o", "ro", source, target], check=True)
    try:
        yield target
    finally:
        subprocess.run(["umount", "--lazy", target], check=True)
        target.rmdir()


@contextmanager
def directory_with_playdead(binary: str) -> Iterator[str]:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        Path(directory, "playdead").symlink_to(binary)
        yield directory
