"""Tests that a node does not grow with its age.

histories.py       lowers the bounds of a node's histories
holdings.py        names the attributes that have grown
"""
