"""Code that the tests of all packages share. README.md in this folder says what to use for which test."""
