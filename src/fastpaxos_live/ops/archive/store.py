"""Where the objects of an archive are. Their names have slashes, and an object is never replaced."""

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from secrets import token_hex
from typing import Protocol
from urllib.parse import unquote

from ...config.durable import sync, write_file
from ...text import InputError
from ..errors import CommandFailed
from .errors import StoreFailed

SCHEMES = "s3", "gs", "az"
UNFINISHED = ".unfinished."  # begins the name of a file in a directory, while it is written

_SCHEME = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*)://")


class Store(Protocol):
    """A directory or a bucket. Its methods raise StoreFailed."""

    url: str

    def folders(self, folder: str = "") -> list[str]:
        """Return the names of the folders in a folder, in order."""

    def names(self, folder: str, after: str = "") -> list[str]:
        """Return the names of the objects in a folder that follow that name, in order."""

    def read(self, name: str, offset: int = 0, size: int | None = None) -> bytes:
        """Return an object, or as much as it has of that part. Also raises FileNotFoundError."""

    def create(self, name: str, data: bytes) -> bool:
        """Store an object durably and at once; return False if one has that name."""

    def upload(self, name: str, parts: Iterable[bytes], size: int) -> None:
        """Do the same in bounded memory. Of two uploads at the same time either may win. Errors of `parts` pass."""

    def remove(self, name: str) -> None: ...


def is_url(text: str) -> bool:
    """Return whether an argument names an archive by a scheme."""
    found = _SCHEME.match(text.strip())
    return found is not None and found[1].lower() in ("file", *SCHEMES)


def open_store(url: str, *, is_patient: bool = True) -> Store:
    """Return the store at a URL or a path, without asking it anything. Raises InputError, CommandFailed.

    A patient bucket repeats a request for minutes, and says so. Another one makes a few attempts, in silence.
    """
    url = url.strip()
    found = _SCHEME.match(url)
    if not url:
        raise InputError("expected a directory, or a URL such as s3://bucket/folder")
    if found is None:
        if re.match(r"[^/]*:", url) and not os.path.isdir(url):  # or the archive would stay on this machine
            raise InputError(
                "expected a URL with two slashes, such as s3://bucket/folder, or a directory of this machine; "
                "if its name has a colon, begin with ./"
            )
        return DirectoryStore(Path(url).expanduser())
    scheme, rest = found[1].lower(), url[found.end() :]
    if scheme == "file":
        if not (path := rest.removeprefix("localhost")).startswith("/"):
            raise InputError(f"{url}: expected an absolute path, as in file:///var/archive")
        return DirectoryStore(Path(unquote(path)))
    if scheme not in SCHEMES:
        raise InputError(
            f"an archive is a directory, or a URL with s3://, gs:// or az://, not {scheme}://. For an S3 server of "
            "your own, set AWS_ENDPOINT_URL"
        )
    if not re.fullmatch(r"[\w.-]+(/[^?#@]*)?", rest):  # the URL is not shown, since it may have a key
        raise InputError(f"expected {scheme}://BUCKET/FOLDER; keys and options belong in the environment")
    try:
        from .bucket import Bucket  # late: obstore is an extra
    except ModuleNotFoundError:
        raise CommandFailed("a bucket needs the extra `archive`: pip install 'fastpaxos-live[archive]'") from None
    return Bucket(f"{scheme}://{rest.rstrip('/')}", is_patient=is_patient)


class DirectoryStore:
    """A `Store` in a file system. Unlike obstore's, it syncs each file, and lets only its owner read them."""

    def __init__(self, path: Path) -> None:
        self._path, self.url = path, str(path)

    @contextmanager
    def _failing(self, name: str) -> Iterator[Path]:
        try:
            yield self._path / name
        except OSError as error:
            raise StoreFailed(f"{self._path / name}: {error.strerror or error}") from None

    def _listed(self, folder: str, *, of_folders: bool) -> list[str]:
        with self._failing(folder) as path, suppress(FileNotFoundError), os.scandir(path) as found:
            names = (each.name for each in found if each.is_dir() == of_folders)
            return sorted(name for name in names if not name.startswith(UNFINISHED))
        return []

    def folders(self, folder: str = "") -> list[str]:
        return self._listed(folder, of_folders=True)

    def names(self, folder: str, after: str = "") -> list[str]:
        return [name for name in self._listed(folder, of_folders=False) if name > after]

    def read(self, name: str, offset: int = 0, size: int | None = None) -> bytes:
        with self._failing(name) as path, suppress(FileNotFoundError), open(path, "rb") as file:
            file.seek(offset)
            return file.read(size)
        raise FileNotFoundError("there is no such object")

    def create(self, name: str, data: bytes) -> bool:
        return self._write(name, [data])

    def upload(self, name: str, parts: Iterable[bytes], size: int) -> None:
        self._write(name, parts)

    def _write(self, name: str, parts: Iterable[bytes]) -> bool:
        with self._failing(name) as path:
            self._make(path.parent)
            try:
                write_file(path, parts, may_replace=False, draft_name=UNFINISHED + token_hex(8))
            except FileExistsError:
                return False
        return True

    def _make(self, folder: Path) -> None:
        if not folder.exists():
            self._make(folder.parent)
            folder.mkdir(0o700, exist_ok=True)
            sync(folder.parent)

    def remove(self, name: str) -> None:
        with self._failing(name) as path:
            path.unlink(missing_ok=True)
