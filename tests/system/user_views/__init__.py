"""Compares what each user gets over HTTP with what a stock broker shows that user."""
