"""The newest release of each library that speaks to Redis, at work on real nodes: `make libraries`."""
