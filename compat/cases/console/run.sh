# The page at YAKt's HTTP listener in a browser: questions that people ask every day, and what went wrong before.
# subjects: yakt
# stages: offline
# seconds: 1200
# long: yes
"$COMPAT/../scripts/setup" --all >&2
"$PYTHON" "$COMPAT/cases/console/look.py"
