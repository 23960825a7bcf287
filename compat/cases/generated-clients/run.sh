# Clients that the usual generators make of /openapi.json write the five records, and keep a mirror.
# subjects: yakt
# stages: offline
# long: yes
"$COMPAT/../scripts/setup" --all >&2
exec "$PYTHON" "$COMPAT/cases/generated-clients/story.py"
