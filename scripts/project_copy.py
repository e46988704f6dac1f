"""A copy of the project, in which book.py follows a page that tells its reader to edit code.

The copy is kept between pages and between runs, so that cargo compiles only what has changed.
"""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path


class ProjectCopy:
    def __init__(self, root: Path, files: list[str]) -> None:
        """Makes `root` hold exactly these files of the current directory, and earlier builds."""
        self.root = root.resolve()
        self._remove_all_but(files)
        # A page must not find the files of a run that its commands no longer write.
        shutil.rmtree(self.root / "target/lab", ignore_errors=True)

        for name in files:
            copied = self.root / name
            if not copied.exists() or copied.read_bytes() != Path(name).read_bytes():
                copied.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(name, copied)  # with a new time, so that cargo notices it

    def _remove_all_but(self, files: list[str]) -> None:
        wanted_files = {self.root / name for name in files}
        wanted_folders = {folder for file in wanted_files for folder in file.parents}
        for parent, folders, names in os.walk(self.root):
            if Path(parent) == self.root and "target" in folders:
                folders.remove("target")
            for folder in {Path(parent, name) for name in folders} - wanted_folders:
                shutil.rmtree(folder)
            for file in {Path(parent, name) for name in names} - wanted_files:
                file.unlink()

    def apply(self, diff: str) -> None:
        """Applies the diff of one file. Like a reader, it goes by the text, not by line numbers."""
        header = re.match(r"--- a/.*\n\+\+\+ b/(.*)\n(?:@@.*\n)?", diff)
        if not header:
            raise ValueError("a diff above does not begin with `--- a/FILE` and `+++ b/FILE`")
        file = self.root / header[1]
        text = file.read_text(encoding="utf-8")

        for hunk in re.split(r"^@@.*\n", diff[header.end() :], flags=re.MULTILINE):
            lines = hunk.splitlines()
            old = "".join(f"{line[1:]}\n" for line in lines if not line.startswith("+"))
            new = "".join(f"{line[1:]}\n" for line in lines if not line.startswith("-"))
            if text.count(old) != 1:
                raise ValueError(
                    f"a diff above fits {text.count(old)} places in {header[1]}, expected one; "
                    f"update these lines of it:\n{old}"
                )
            text = text.replace(old, new)
        file.write_text(text, encoding="utf-8")
