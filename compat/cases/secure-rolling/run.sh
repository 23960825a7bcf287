# A PLAINTEXT quorum at work becomes a secured one, node by node, then its broker; nothing that was acknowledged is lost.
# subjects: mixed
# stages: offline
# seconds: 600
# long: yes
exec "$PYTHON" "$COMPAT/cases/secure-rolling/story.py"
