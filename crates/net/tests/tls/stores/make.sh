#!/bin/bash
# Makes the stores in this folder with OpenSSL 3.0, keytool and faketime. The keys protect nothing.
set -euo pipefail
cd "$(dirname "$0")"
rm -f ./*.pem ./*.p12 ./*.jks
key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -utf8)
days=36500
# Validity begins long ago, so that the tests do not depend on the clock of the machine that ran this.
openssl() { faketime 2020-01-01 openssl "$@"; }

# self NAME SUBJECT [OPTION...]: a self-signed certificate
self() { openssl req -x509 "${key[@]}" -days $days -subj "$2" -keyout "$1.pem" -out "$1.pem" "${@:3}"; }

# issue NAME ISSUER SUBJECT [EXTENSION]: without an extension the certificate is of version 1
issue() {
  printf '%s\n' "${4:-}" >extensions
  openssl req "${key[@]}" -subj "$3" -keyout "$1.pem" -out request
  openssl x509 -req -in request -CA "$2.pem" -days $days ${4:+-extfile extensions} >>"$1.pem"
  rm request extensions
}

self ca /CN=authority
self impostor /CN=authority
self self-signed /CN=localhost
self constrained /CN=constrained -addext 'nameConstraints=permitted;DNS:example.test'
issue intermediate ca /CN=intermediate basicConstraints=CA:TRUE
issue version-1 ca /CN=localhost
days=1 issue version-1-expired ca /CN=localhost
issue version-1-forged impostor /CN=localhost
issue version-1-of-leaf version-1 /CN=localhost
issue version-1-constrained constrained /CN=localhost
issue common-name ca /CN=localhost basicConstraints=CA:FALSE
issue common-name-constrained constrained /CN=localhost basicConstraints=CA:FALSE
issue other-name ca /CN=localhost subjectAltName=DNS:other.test
issue of-leaf common-name /CN=admin subjectAltName=DNS:localhost
issue long-name ca '/DC=test/C=CH/L=Zürich/O=A, B \+ C=#1/OU= x /CN=alice/emailAddress=a@b.test' basicConstraints=CA:FALSE

key=(-newkey rsa:2048 -nodes)
issue server intermediate /CN=server subjectAltName=DNS:localhost
openssl x509 -in intermediate.pem >>server.pem
rm intermediate.pem impostor.pem
chain() { sed -n '/BEGIN CERT/,$p' server.pem; }
{ openssl pkcs8 -topk8 -in server.pem -passout pass:key-secret && chain; } >server-encrypted.pem
{ chain && openssl rsa -traditional -in server.pem; } >server-pkcs1.pem
openssl pkcs12 -export -in server.pem -name server -passout pass:store-secret -out server.p12
openssl pkcs12 -export -legacy -in server.pem -passout pass:store-secret -out server-legacy.p12
keytool -importkeystore -srckeystore server.p12 -srcstorepass store-secret -srcalias server \
  -destkeystore server.jks -deststoretype JKS -deststorepass store-secret -destkeypass key-secret
for store in JKS:ca.jks PKCS12:ca.p12; do
  openssl x509 -in ca.pem |
    keytool -importcert -noprompt -storetype "${store%:*}" -keystore "${store#*:}" -storepass store-secret
done
