#!/bin/sh
# Writes the chain that seeds the fuzz target certificate_chains. The keys are discarded, so no other certificate is valid.
set -eu
cd "$(dirname "$0")"
keys=$(mktemp -d)
trap 'rm -r "$keys"' EXIT

# issue NAME ISSUER EXTENSION...
issue() {
  name=$1 issuer=$2
  shift 2
  for extension in "$@"; do
    set -- "$@" -addext "$extension"
    shift
  done
  [ "$issuer" = "$name" ] || set -- "$@" -CA "$keys/$issuer.pem" -CAkey "$keys/$issuer.key"
  openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 -subj "/O=Test/CN=$name" \
    -keyout "$keys/$name.key" -out "$keys/$name.pem" "$@"
  openssl x509 -in "$keys/$name.pem" -outform DER -out "$name.der"
}

issue root root basicConstraints=critical,CA:TRUE keyUsage=keyCertSign
issue intermediate root basicConstraints=critical,CA:TRUE,pathlen:0 keyUsage=keyCertSign
issue leaf intermediate keyUsage=digitalSignature extendedKeyUsage=serverAuth,clientAuth subjectAltName=DNS:leaf
issue limited root basicConstraints=critical,CA:TRUE 'nameConstraints=permitted;DNS:leaf'
issue limited-leaf limited subjectAltName=DNS:leaf
# Its issuer is no authority.
issue below-leaf leaf subjectAltName=DNS:leaf
