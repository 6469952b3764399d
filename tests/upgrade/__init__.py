"""Tests of compatibility with released versions: upgrades, stored data and public interfaces."""
