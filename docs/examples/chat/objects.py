# SPDX-License-Identifier: Apache-2.0
"""The object store for sealed files. This one is a folder; ../sealed_files.py has one for S3."""
import pathlib


class Folder:
    """The caller checks the names."""

    def __init__(self, path):
        self.path = pathlib.Path(path)

    def create(self, name, data):
        """Raises FileExistsError, so that no one can replace the file of another member."""
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        with open(self.path / name, "xb") as file:
            file.write(data)

    def get(self, name):
        return (self.path / name).read_bytes()

    def remove(self, name):
        (self.path / name).unlink()

    def objects(self):
        for path in self.path.glob("*/*/*"):
            yield path.relative_to(self.path).as_posix(), path.stat().st_mtime
