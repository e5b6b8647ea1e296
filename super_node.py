"""Runs super node from a checkout: `python super_node.py --id N`. The program is the package super_node/."""

from super_node import main

if __name__ == "__main__":
    raise SystemExit(main())
