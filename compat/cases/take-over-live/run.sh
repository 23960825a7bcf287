# Three controllers of Apache's are followed while they run, and YAKt takes over when they stop: dynamic voters and static ones.
# subjects: mixed
# stages: offline
# seconds: 900
# long: yes
exec "$PYTHON" "$COMPAT/cases/take-over/story.py" 3 "$(head -n 1 "$COMPAT/older-brokers.txt")"
