# Three controllers that know nothing but SCRAM over TLS, with an authorizer: a broker joins, ACLs count, all stop and come back.
# subjects: mixed
# stages: offline
# seconds: 600
exec "$PYTHON" "$COMPAT/cases/secured/story.py"
