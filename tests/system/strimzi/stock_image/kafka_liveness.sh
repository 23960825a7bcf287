#!/usr/bin/env bash
# Stands in for Strimzi's probe: a JVM runs.
pgrep -x java >/dev/null
