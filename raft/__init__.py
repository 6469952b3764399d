"""The metadata quorum: a few nodes agree on one log of commands with Raft. The package knows nothing about topics.

Start with quorum.py, the interface. Citations of "Raft" refer to the extended paper by Ongaro and Ousterhout, "In Search of an
Understandable Consensus Algorithm". "Ongaro's thesis" is "Consensus: Bridging Theory and Practice".

Change here: the quorum's journal, snapshots, messages between voters.
"""
