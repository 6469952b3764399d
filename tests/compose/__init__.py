"""Black-box checks of the container image and the Compose cluster, run by `make compose-test`."""
