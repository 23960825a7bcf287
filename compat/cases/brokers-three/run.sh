# Three controllers and three stock brokers under load: each is killed in turn, and each stopped in turn.
# subjects: kafka mixed
# stages: offline
# seconds: 3600
# long: kafka
exec "$PYTHON" "$COMPAT/cases/brokers-three/story.py"
