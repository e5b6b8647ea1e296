"""The application on each node: intervals, health checks, the MongoDB feed and the dashboard's summary."""
