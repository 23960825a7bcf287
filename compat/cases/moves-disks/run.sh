# Moves to brokers with small disks and two directories, behind SASL_SSL, in racks, and cordoned.
# subjects: mixed
# stages: offline
# seconds: 1200
# long: yes
exec unshare --user --map-root-user --mount "$PYTHON" "$COMPAT/cases/moves-disks/story.py"
