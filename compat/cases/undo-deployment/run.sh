# yakt restore undoes one author's deployment on secured brokers, as far as they accept it, and no record is lost.
# subjects: mixed
# stages: offline
# seconds: 900
# long: yes
exec "$PYTHON" "$COMPAT/cases/undo-deployment/story.py"
