"""Takes the book's screenshots, and tells whether one still shows its web page.

Pixels depend on the browser and the fonts, so they cannot be compared between machines. Instead,
each PNG file has a comment with a hash of the page's HTML, and checking that needs no browser.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import subprocess
import tempfile
import zlib
from pathlib import Path

BROWSER_OPTIONS = [
    "--headless",
    "--disable-gpu",
    "--disable-background-networking",
    "--hide-scrollbars",
    "--window-size=1366,768",
    "--virtual-time-budget=1000",  # the page's scripts get a second to draw
]
BROWSER_TIMEOUT_SECONDS = 120
END_CHUNK_BYTES = 12  # IEND, which must stay the last chunk of a PNG file

# The page of a run names lines of the sources, which move with every edit although the run stays.
LINE_NUMBER = re.compile(r"(?<=\.rs)(:\d+)+")
# The path of a source in the standard library changes with every release of Rust.
COMPILER_COMMIT = re.compile(r"(?<=/rustc/)[0-9a-f]{40}")


def hash_chunk(html: str) -> bytes:
    """Returns the PNG chunk that identifies a page."""
    lasting_text = COMPILER_COMMIT.sub("", LINE_NUMBER.sub("", html))
    digest = hashlib.sha256(lasting_text.encode()).hexdigest()
    data = f"Comment\0page {digest}".encode()
    body = b"tEXt" + data
    return len(data).to_bytes(4, "big") + body + zlib.crc32(body).to_bytes(4, "big")


def shows(picture: bytes, html: str) -> bool:
    return hash_chunk(html) in picture


def take(html: str) -> bytes:
    """Returns a PNG file of the page, as a laptop shows it."""
    program = os.environ.get("CHROMIUM", "chromium")
    if not shutil.which(program):
        raise OSError(f"a new screenshot needs {program}; install it, or set CHROMIUM")

    # Chromium refuses to run as root with its sandbox.
    options = [*BROWSER_OPTIONS, "--no-sandbox"] if os.geteuid() == 0 else BROWSER_OPTIONS

    with tempfile.TemporaryDirectory() as folder:
        page = Path(folder, "page.html")
        page.write_text(html, encoding="utf-8")
        file = Path(folder, "page.png")
        paths = [f"--user-data-dir={folder}/browser", f"--screenshot={file}", str(page)]
        try:
            result = subprocess.run(
                [program, *options, *paths],
                check=False,
                capture_output=True,
                text=True,
                timeout=BROWSER_TIMEOUT_SECONDS,
            )
        except subprocess.TimeoutExpired as error:
            raise OSError(f"{program} took no screenshot within {error.timeout:.0f} s") from error
        if not file.exists():
            raise OSError(f"{program} took no screenshot:\n{result.stderr}")
        picture = file.read_bytes()

    return picture[:-END_CHUNK_BYTES] + hash_chunk(html) + picture[-END_CHUNK_BYTES:]
