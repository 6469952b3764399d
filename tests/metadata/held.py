"""Stubs that report no feature data in any topic, for controller tests that have no partition leaders."""


class NoData(dict):
    """A stub mapping that reports, for every topic, that no feature has data in the topic."""

    def __bool__(self):
        return True

    def get(self, _topic):
        return ()


class NoLeaders:
    """A stub of the partition leaders for `ActiveController`, which reports no feature data in any topic."""

    async def read(self, topics):
        return {topic: set() for topic in topics}


NO_DATA = NoData()
