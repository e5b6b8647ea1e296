"""Keeps `import status` working in a checkout. The code is in super_node/status/."""

from super_node.runtime.old_names import become_alias

become_alias(__name__)
