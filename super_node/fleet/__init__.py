"""The application on each node: intervals, health checks, the MongoDB feed and what the pages show."""
