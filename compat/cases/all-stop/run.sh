# Everything is told to stop at once: brokers are let go before their controllers are gone.
# subjects: mixed
# stages: offline
# seconds: 600
exec "$PYTHON" "$COMPAT/cases/all-stop/story.py"
