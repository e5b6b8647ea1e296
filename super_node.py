"""Runs super node from a checkout: `python super_node.py --id N`. The program is the package super_node/."""

import sys

if __name__ == "__main__":
    if sys.version_info < (3, 14, 5):
        sys.exit(f"super node needs Python 3.14.5 or newer, but {sys.executable} is {sys.version.split()[0]}")

    from super_node import main

    raise SystemExit(main())
