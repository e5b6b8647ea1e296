"""A node's work for the fleet of services: intervals, health checks, the MongoDB feed and the pages' data."""
