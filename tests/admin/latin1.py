"""A string that makes a client send a header name that is not UTF-8."""


class Latin1(str):
    def encode(self, *_):
        return super().encode("latin-1")
