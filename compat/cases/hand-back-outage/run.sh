# A cluster migrates to Apache's controller during an outage, and the steps of the warning end the outage without a loss.
# subjects: mixed
# stages: offline
# seconds: 1200
# long: yes
exec "$PYTHON" "$COMPAT/cases/hand-back-outage/story.py"
