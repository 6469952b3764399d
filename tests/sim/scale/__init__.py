"""What a cluster costs as it grows. `world.py` counts, `events.py` and `idling.py` are the scenarios."""
