"""Trees of files in memory, and their tar archives. Packing needs no root, and gives the same bytes each time."""

import gzip
import io
import os
import tarfile
from dataclasses import dataclass
from pathlib import Path, PurePosixPath


@dataclass(frozen=True)
class File:
    content: bytes
    mode: int = 0o644
    owner: int = 0

    @staticmethod
    def of_text(text: str) -> File:
        return File(text.encode())

    @staticmethod
    def of_path(path: Path) -> File:
        return File(path.read_bytes())


@dataclass(frozen=True)
class Link:
    target: str


@dataclass(frozen=True)
class Folder:
    mode: int = 0o755
    owner: int = 0


# Entries by their relative paths. Folders that only hold other entries need not be named.
Tree = dict[str, File | Link | Folder]


def below(folder: str, tree: Tree) -> Tree:
    return {f"{folder}/{path}": entry for path, entry in tree.items()}


def read(folder: Path) -> Tree:
    """Returns the files of a folder. Links are followed, and Python's caches are left out."""
    paths = (path for path in folder.rglob("*") if path.is_file() and "__pycache__" not in path.parts)
    return {str(path.relative_to(folder)): File.of_path(path) for path in paths}


def with_parents(tree: Tree) -> Tree:
    parents: Tree = {str(parent): Folder() for path in tree for parent in list(PurePosixPath(path).parents)[:-1]}
    return dict(sorted((parents | tree).items()))


def write(tree: Tree, root: Path, time: int) -> None:
    """Writes the tree to the disk, with its modes whatever the umask is. Owners are not set."""
    entries: Tree = {".": Folder(), **with_parents(tree)}
    for name, entry in entries.items():
        path = root / name
        if isinstance(entry, Link):
            path.symlink_to(entry.target)
            continue
        if isinstance(entry, Folder):
            path.mkdir(parents=True)
        else:
            path.write_bytes(entry.content)
        path.chmod(entry.mode)
        os.utime(path, (time, time))


def tar(tree: Tree, time: int) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for name, entry in with_parents(tree).items():
            info = tarfile.TarInfo(name)
            info.mtime = time
            if isinstance(entry, File):
                info.mode, info.uid, info.size = entry.mode, entry.owner, len(entry.content)
            elif isinstance(entry, Link):
                info.type, info.mode, info.linkname = tarfile.SYMTYPE, 0o777, entry.target
            else:
                info.type, info.mode, info.uid = tarfile.DIRTYPE, entry.mode, entry.owner
            archive.addfile(info, io.BytesIO(entry.content) if isinstance(entry, File) else None)
    return packed.getvalue()


def compressed(content: bytes, level: int) -> bytes:
    return gzip.compress(content, level, mtime=0)
