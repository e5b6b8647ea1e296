"""Runs `python -m super_node`."""

from super_node import main

raise SystemExit(main())
