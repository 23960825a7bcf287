# A broker does not return from a power loss. The commands of docs/lost-broker.md elect the best log, which the controller finds with TLS, SASL and ACLs, and all records are there.
# subjects: mixed
# stages: offline
# seconds: 600
# long: yes
exec "$PYTHON" "$COMPAT/cases/lost-broker/story.py"
