# Ten thousand fetches of the metadata log at once, and observers that never read: nobody else is kept waiting.
# subjects: kafka yakt
# stages: live
# seconds: 300
exec python3 "$COMPAT/cases/crowd/story.py"
