# A Kerberos cluster moves its controllers to a second listener as docs/authentication.md says, and migrates to YAKt.
# subjects: mixed
# stages: offline
# seconds: 1800
# long: yes
exec "$PYTHON" "$COMPAT/cases/kerberos/story.py"
