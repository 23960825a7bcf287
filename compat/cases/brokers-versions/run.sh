# Brokers of five releases in one cluster at the metadata.version that all know, brought from release to release.
# subjects: kafka mixed
# stages: offline
# seconds: 1800
# long: yes
exec "$PYTHON" "$COMPAT/cases/brokers-versions/story.py"
