# Clusters of older releases go from Apache's controller to YAKt and back, and notice nothing.
# subjects: mixed
# stages: offline
# seconds: 3000
# long: yes
exec "$PYTHON" "$COMPAT/cases/take-over/story.py" 1 $(cat "$COMPAT/older-brokers.txt")
