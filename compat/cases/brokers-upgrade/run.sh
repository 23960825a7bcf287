# A cluster that began on 4.3 goes to 4.4 under load, broker by broker; then what only 4.4 has: ACLs for ranges of addresses, a controller struck off.
# subjects: kafka mixed
# stages: offline
# seconds: 900
# long: kafka
exec "$PYTHON" "$COMPAT/cases/brokers-upgrade/story.py"
