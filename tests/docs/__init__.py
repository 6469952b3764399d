"""Tests of the documentation: the site that `make docs` builds, and the commands in its pages."""
