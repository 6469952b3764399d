"""Measures the traffic and CPU work of simulated clusters of different sizes.

`world.py` counts. `events.py` and `idling.py` are the scenarios.
"""
