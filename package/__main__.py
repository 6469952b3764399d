"""`python -m quorumlog` runs the command `quorumlog`."""

from quorumlog.cli.main import main

if __name__ == "__main__":
    main()
