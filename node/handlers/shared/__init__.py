"""Functions that several handlers use. No file here is a Kafka API.

Change here: rules that apply to several APIs.
"""
