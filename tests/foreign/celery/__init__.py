"""Runs Celery's own integration tests with quorumlog as the broker, and with Redis for comparison."""
