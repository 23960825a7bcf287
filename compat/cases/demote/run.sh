# A broker of 4.0 is demoted under load, stays so through restarts and elections, and leads when the others have died.
# subjects: mixed
# stages: offline
# seconds: 900
# long: yes
exec "$PYTHON" "$COMPAT/cases/demote/story.py"
