# Who may lead when nobody is in sync any more: eligible leader replicas, unclean elections, preferred leaders.
# subjects: kafka mixed
# stages: offline
# seconds: 1800
# long: yes
exec "$PYTHON" "$COMPAT/cases/brokers-elr/story.py"
