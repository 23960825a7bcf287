"""The search for requests that cost too much: scripts/suites/cost."""
