# A cloned broker changes only its clone, and a real one keeps forwarding: behind a NAT, through a failover, and with Kafka 3.9.
# subjects: mixed
# stages: offline
# seconds: 900
# long: yes
exec "$PYTHON" "$COMPAT/cases/cloned-broker/story.py"
