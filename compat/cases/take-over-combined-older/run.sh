# One and three combined servers of every release go to YAKt with their data: dynamic voters and static ones.
# subjects: mixed
# stages: offline
# seconds: 6000
# long: yes
exec "$PYTHON" "$COMPAT/cases/take-over-combined/story.py" $(cat "$COMPAT/older-brokers.txt") 4.4
