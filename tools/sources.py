#!/usr/bin/python3
"""Which C files are the project's own; run as a program, it prints them.

Build folders, hidden folders and Node.js packages are left out."""
import os
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SEARCHED = ('', 'include', 'lib', 'tests/support')  # by an #include, beside the including file's own folder


def files():
    """Paths of all files, relative to ROOT, sorted."""
    found = []
    for folder, folders, names in os.walk(ROOT):
        folders[:] = [f for f in folders if not f.startswith(('.', 'build')) and f not in ('node_modules', '__pycache__')]
        found += [Path(folder, name).relative_to(ROOT) for name in names]
    return sorted(found)


def c_files():
    """Those of C, headers included."""
    return [path for path in files() if path.suffix in ('.c', '.h')]


def resolve_include(name, path):
    """The project's own file that `name` means in the file `path`, or None."""
    for folder in (path.parent, *map(Path, SEARCHED)):
        if (ROOT / folder / name).is_file():
            return Path(folder, name)
    return None


if __name__ == '__main__':
    print(*c_files(), sep='\n')
