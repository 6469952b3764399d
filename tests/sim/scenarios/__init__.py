"""Simulations that each stress one feature. Both the tests and the search for planted bugs run them."""
