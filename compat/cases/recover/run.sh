# The majority of the controllers is lost; the newest copy, a broker's, becomes the next quorum, and no broker notices.
# subjects: mixed
# stages: offline
# seconds: 600
exec "$PYTHON" "$COMPAT/cases/recover/story.py"
