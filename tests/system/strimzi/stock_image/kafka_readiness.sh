#!/usr/bin/env bash
# Stands in for Strimzi's probe: a controller is ready when it listens, a broker when it takes clients.
port=9092
! grep -qx 'process\.roles=controller' /tmp/strimzi.properties || port=9090
ss -Hltn "sport = :$port" | grep -q .
