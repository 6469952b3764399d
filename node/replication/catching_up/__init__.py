"""The limits for sending old records to a follower, so that they do not delay the new batches on the same stream.

Change here: throttles, copies over slow links.
"""
