# A broker made of hand-written frames: registration, heartbeats, producer ids, farewell.
# subjects: kafka yakt mixed
# stages: empty live
python3 -m harness.frames story --controller "$CONTROLLER" --id 77
