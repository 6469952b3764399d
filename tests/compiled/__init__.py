"""Tests of the modules that mypyc compiles, each as its source and as its build."""
