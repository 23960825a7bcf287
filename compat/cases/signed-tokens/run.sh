# Controllers and a broker that get in by tokens of an identity provider: they end, and the provider takes another key.
# subjects: mixed
# stages: offline
# seconds: 300
exec "$PYTHON" "$COMPAT/cases/signed-tokens/story.py"
