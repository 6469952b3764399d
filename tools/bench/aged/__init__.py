"""A cluster in its second year, beside a new one: `python -m tools.bench aged`."""
