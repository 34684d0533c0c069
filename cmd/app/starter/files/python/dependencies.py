"""Importing this module makes the packages in this folder's .venv available.

The nodes run their own python3, because they seldom have the one that a virtualenv links to.
"""
import site
import sys
from pathlib import Path


def use_packages(virtualenv: Path) -> None:
    """Put the packages of a virtualenv before the machine's own, or exit if they do not fit."""
    version = f"python{sys.version_info.major}.{sys.version_info.minor}"
    packages = virtualenv / "lib" / version / "site-packages"
    if not packages.is_dir():
        found = ", ".join(path.name for path in virtualenv.glob("lib/py*")) or "another system"
        sys.exit(f"{virtualenv.name} is for {found}, but this machine runs {version}; "
                 f"create it with {version} -m venv --clear, and install its packages again")

    site.addsitedir(str(packages))
    machine = [*site.getsitepackages(), site.getusersitepackages()]
    sys.path.sort(key=lambda path: path in machine and path != str(packages))


for folder in (Path(__file__).with_name(".venv"), Path(__file__).with_name("venv")):
    if (folder / "pyvenv.cfg").is_file():
        use_packages(folder)
        break
