# SPDX-License-Identifier: Apache-2.0
"""The object store for sealed files. This one is a folder; ../sealed_files.py has one for S3."""
import os
import pathlib
import tempfile


class Folder:
    """The caller checks the names."""

    def __init__(self, path):
        self.path = pathlib.Path(path)

    def create(self, name, data):
        """Raises FileExistsError, so that no one can replace a file that was sent."""
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        with open(self.path / name, "xb") as file:
            file.write(data)

    def put(self, name, data):
        """Replaces an object in one step, so that a crash leaves no part of it."""
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        file = tempfile.NamedTemporaryFile(dir=(self.path / name).parent, delete=False)
        try:
            with file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            os.replace(file.name, self.path / name)
        except OSError:
            os.unlink(file.name)
            raise

    def has(self, name):
        return (self.path / name).exists()

    def get(self, name):
        """Returns None if there is no such object."""
        try:
            return (self.path / name).read_bytes()
        except FileNotFoundError:
            return None

    def remove(self, name):
        (self.path / name).unlink(missing_ok=True)

    def objects(self):
        for path in self.path.rglob("sealed-*"):
            yield path.relative_to(self.path).as_posix(), path.stat().st_mtime
