"""The released versions beside the working tree: upgrades, stored data, and what programs rely on."""
