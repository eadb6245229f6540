#!/bin/bash
# Makes chains and stores with OpenSSL 3.0, and records what Kafka on Java 17 says to each in verdicts.tsv.
# CLASSPATH must hold kafka-clients, slf4j-api and Bouncy Castle's bcprov. The keys protect nothing.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf "$here/chains" "$here/stores" "$here/lists"
mkdir "$here/chains" "$here/stores" "$here/lists"
cd "$work"
exec 3>&2 2>log
trap 'tail log >&3' ERR

cat >ca.cnf <<'END'
[ca]
default_ca = own
[own]
database = index
new_certs_dir = .
serial = serial
policy = any
unique_subject = no
default_md = sha256
[any]
[req]
distinguished_name = any
string_mask = $ENV::MASK
[list]
authorityKeyIdentifier = keyid
END
export MASK=utf8only
touch index
count=4096

for curve in 256 384 521; do openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:P-$curve" -out "p$curve.key"; done
for bits in 1024 2048; do openssl genpkey -algorithm RSA -pkeyopt "rsa_keygen_bits:$bits" -out "rsa$bits.key"; done
for kind in ed25519 ed448; do openssl genpkey -algorithm $kind -out $kind.key; done

# issue NAME ISSUER [EXTENSION...]: without an extension the certificate is of version 1. An issuer of the
# same name makes it self-signed. The variables key, subject, serial and options change the defaults.
issue() {
  local how=(-cert "$2.crt") dates=(-startdate 200101000000Z -enddate 21200101000000Z) more
  read -ra more <<<"${options:-}"
  [[ $1 != "$2" ]] || how=(-selfsign)
  if [[ -n ${key:-} ]]; then cp "$key.key" "$1.key"; else openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key"; fi
  printf '%s\n' "${@:3}" '[corp]' O=Corp '[notice]' policyIdentifier=1.2.3.4 CPS.1=http://example.test >extensions
  (($# < 3)) || how+=(-extfile extensions)
  count=$((count + 1))
  echo "${serial:-$(printf %X $count)}" >serial
  openssl req -config ca.cnf -new -utf8 -key "$1.key" -subj "${subject:-/CN=$1}" -out request
  openssl ca -config ca.cnf -batch -notext -preserveDN -in request -keyfile "$2.key" -out "$1.crt" "${how[@]}" "${dates[@]}" "${more[@]}"
}

# chain NAME TRUSTED [SHOWN...]: the key and certificate of NAME, further certificates, and the trust store
chain() {
  { cat "$1.key" "$1.crt" && for shown in "${@:3}"; do cat "$shown.crt"; done && echo TRUSTED && cat "$2.crt"; } >"$here/chains/$1.pem"
}
CA=basicConstraints=critical,CA:TRUE
HOST=subjectAltName=DNS:localhost
# leaf NAME [EXTENSION...]: directly below the root
leaf() { issue "$1" root "${@:2}" && chain "$1" root; }
# below NAME ISSUER [EXTENSION...]: below an intermediate
below() { issue "$@" && chain "$1" root "$2"; }
# middle NAME [EXTENSION...]: an ordinary certificate below an intermediate with these extensions
middle() { issue "$1-ca" root "${@:2}" && key='' options='' below "$1" "$1-ca" $HOST; }
# anchor NAME [EXTENSION...]: an ordinary certificate below a root with these extensions
anchor() { issue "$1-ca" "$1-ca" "${@:2}" && key='' options='' issue "$1" "$1-ca" $HOST && chain "$1" "$1-ca"; }

issue root root $CA
issue ca root $CA
key=rsa2048 issue rsa root $CA
key=p384 issue p384-ca root $CA
key=p521 issue p521-ca root $CA

# The certificate itself
leaf ordinary $HOST
leaf authority-as-leaf $HOST $CA
subject=/CN=localhost below version-1 ca
serial=7$(printf '%063d' 1) leaf long-serial $HOST
options='-startdate 690101000000Z' leaf from-1969 $HOST
options='-enddate 210101000000Z' leaf expired $HOST
options='-startdate 21100101000000Z' leaf not-yet $HOST
leaf unknown-extension $HOST 1.2.3.4=ASN1:NULL 2.25.329800735698586629295641978511506172918=ASN1:NULL
leaf unknown-critical $HOST 1.2.3.4=critical,ASN1:NULL
leaf critical-distribution-point $HOST crlDistributionPoints=critical,URI:http://example.test/crl
leaf usage-signs $HOST keyUsage=critical,digitalSignature
key=rsa2048 leaf usage-encrypts $HOST keyUsage=critical,keyEncipherment
key=rsa2048 leaf usage-encrypts-uncritical $HOST keyUsage=keyEncipherment
leaf purpose-any $HOST extendedKeyUsage=anyExtendedKeyUsage
leaf purpose-server $HOST extendedKeyUsage=serverAuth
leaf purpose-client $HOST extendedKeyUsage=critical,clientAuth
leaf purpose-mail $HOST extendedKeyUsage=emailProtection
leaf netscape-server $HOST nsCertType=server
leaf netscape-client $HOST nsCertType=client

# Host names and principals
subject=/CN=localhost leaf host-in-common-name basicConstraints=CA:FALSE
subject=/CN=localhost leaf host-beside-address subjectAltName=IP:127.0.0.1
subject=/CN=localhost leaf host-other subjectAltName=DNS:other.test
leaf host-upper-case subjectAltName=DNS:LOCALHOST
leaf host-star 'subjectAltName=DNS:*'
subject=/ leaf subject-empty subjectAltName=critical,DNS:localhost
MASK=MASK:0x4 subject=/L=Zürich/CN=t61 leaf subject-t61 $HOST
MASK=MASK:0x800 subject=/L=Zürich/CN=bmp leaf subject-bmp $HOST

# Keys and signatures
for kind in p384 p521 rsa1024 rsa2048 ed25519 ed448; do key=$kind leaf "key-$kind" $HOST; done
for hash in sha1 sha224 sha384 sha512; do
  options="-md $hash" leaf "p256-$hash" $HOST
  options="-md $hash" below "rsa-$hash" rsa $HOST
done
options='-md md5' below rsa-md5 rsa $HOST
options='-md sha512' below p384-sha512 p384-ca $HOST
for hash in sha256 sha512; do options="-md $hash" below "p521-$hash" p521-ca $HOST; done
for salt in digest max; do
  options="-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:$salt" below "pss-$salt" rsa $HOST
done
key=ed25519 middle by-ed25519 $CA
key=rsa1024 middle by-rsa1024 $CA

# Chains
subject=/CN=root issue impostor impostor $CA
issue forged impostor $HOST && chain forged root impostor
subject=/CN=ca key=p521 issue twin-p521 root $CA
subject=/CN=ca key=rsa2048 issue twin-rsa root $CA
issue forged-p521 ca $HOST && chain forged-p521 root twin-p521
options='-md sha512' issue forged-sha512 impostor $HOST && chain forged-sha512 root
issue forged-rsa ca $HOST && chain forged-rsa root twin-rsa
issue missing-link ca $HOST && chain missing-link root
issue with-root ca $HOST && chain with-root root ca root
issue disordered ca $HOST && chain disordered root rsa root ca
issue trusted-middle ca $HOST && chain trusted-middle ca
issue trusted-itself ca $HOST && chain trusted-itself trusted-itself
issue trusted-for-mail ca $HOST extendedKeyUsage=emailProtection && chain trusted-for-mail trusted-for-mail
middle middle-no-authority basicConstraints=CA:FALSE
middle middle-no-constraints keyUsage=keyCertSign
middle middle-version-1
middle middle-may-not-sign $CA keyUsage=digitalSignature
middle middle-for-servers $CA extendedKeyUsage=serverAuth
middle middle-unknown-critical $CA 1.2.3.4=critical,ASN1:NULL
options='-enddate 210101000000Z' middle middle-expired $CA
options='-md sha1' middle middle-sha1 $CA
for length in 0 1; do
  issue "limit-$length" root "$CA,pathlen:$length" && issue "under-$length" "limit-$length" $CA
  issue "length-$length" "under-$length" $HOST && chain "length-$length" root "under-$length" "limit-$length"
done
anchor root-version-1
anchor root-no-authority basicConstraints=CA:FALSE
anchor root-may-not-sign $CA keyUsage=digitalSignature
anchor root-unknown-critical $CA 1.2.3.4=critical,ASN1:NULL
anchor root-constrained $CA 'nameConstraints=critical,permitted;DNS:example.test'
options='-enddate 210101000000Z' anchor root-expired $CA
options='-md sha1' anchor root-sha1 $CA
key=root subject=/CN=root issue again again $CA
issue root-again root $HOST && chain root-again again
issue root-again-by-serial root $HOST authorityKeyIdentifier=keyid,issuer:always && chain root-again-by-serial again

# Name constraints: NAME CONSTRAINT SUBJECT [FURTHER NAMES]
constrained() {
  issue "$1-ca" root $CA "nameConstraints=critical,$2" && subject=$3 below "$1" "$1-ca" "$HOST${4:+,$4}"
}
constrained dns-inside 'permitted;DNS:localhost' /CN=a DNS:a.localhost
constrained dns-outside 'permitted;DNS:localhost' /CN=a DNS:notlocalhost
constrained dns-excluded 'excluded;DNS:bad.test' /CN=a DNS:a.BAD.test
constrained dns-dot 'permitted;DNS:localhost,permitted;DNS:.example.test' /CN=a DNS:a.example.test
constrained directory-inside 'permitted;dirName:corp' /O=CORP/CN=a
constrained directory-outside 'permitted;dirName:corp' /O=Other/CN=a
constrained directory-excluded 'excluded;dirName:corp' /O=corp/CN=a
constrained address-inside 'permitted;IP:10.0.0.0/255.0.0.0' /CN=a IP:10.1.2.3
constrained address-outside 'permitted;IP:10.0.0.0/255.0.0.0' /CN=a IP:11.1.2.3
constrained address-in-common-name 'permitted;IP:10.0.0.0/255.0.0.0' /CN=11.1.2.3
constrained mail-inside 'permitted;email:example.test' /CN=a email:a@example.test
constrained mail-outside 'permitted;email:example.test' /CN=a email:a@sub.example.test
constrained uri-inside 'permitted;URI:.example.test' /CN=a URI:spiffe://a.example.test/b
constrained uri-outside 'permitted;URI:.example.test' /CN=a URI:spiffe://other.test/a.example.test
subject=/CN=alice below common-name-outside dns-inside-ca basicConstraints=CA:FALSE
subject=/CN=localhost/emailAddress=a@other.test below mail-in-subject mail-inside-ca basicConstraints=CA:FALSE

# Policies
leaf policy-critical $HOST certificatePolicies=critical,1.2.3.4
leaf policy-qualified $HOST certificatePolicies=@notice
leaf policy-critical-qualified $HOST certificatePolicies=critical,@notice
middle policy-in-middle $CA certificatePolicies=critical,1.2.3.4
middle policy-mapping-inhibited $CA policyConstraints=critical,inhibitPolicyMapping:0
REQUIRED=policyConstraints=critical,requireExplicitPolicy:0
issue strict root $CA $REQUIRED certificatePolicies=1.2.3.4
issue mapping root $CA $REQUIRED certificatePolicies=1.2.3.4 policyMappings=critical,1.2.3.4:1.2.3.5
issue specific root $CA $REQUIRED certificatePolicies=2.5.29.32.0 inhibitAnyPolicy=critical,0
for issuer in strict mapping specific; do
  below "policy-$issuer-none" $issuer $HOST
  for policy in same:1.2.3.4 other:1.2.3.5 any:2.5.29.32.0; do
    below "policy-$issuer-${policy%:*}" $issuer $HOST "certificatePolicies=${policy#*:}"
  done
done

# Revocation lists: NAME ISSUER REVOKED [OPTION...]
list() {
  : >index
  openssl ca -config ca.cnf -cert "$2.crt" -keyfile "$2.key" -revoke "$3.crt"
  openssl ca -config ca.cnf -cert "$2.crt" -keyfile "$2.key" -gencrl -crldays 36500 -out "$here/lists/$1.pem" "${@:4}"
}
list ordinary root ordinary
list middle root ca -crlexts list
list with-root ca with-root -crlexts list
list forged impostor forged
openssl crl -in "$here/lists/ordinary.pem" -outform DER -out "$here/lists/ordinary.der"

# Stores. The store's password is store-secret, and that of a key with its own is key-secret.
key=rsa2048 subject=/CN=store issue store ca $HOST
cat store.crt ca.crt >store.chain
for scheme in PBE-SHA1-{3DES,2DES,RC4-128,RC4-40,RC2-128,RC2-40} PBE-MD5-DES aes128 aes256 des3; do
  [[ $scheme == PBE* ]] && version=-v1 || version=-v2
  openssl pkcs8 -provider legacy -provider default -topk8 "$version" "$scheme" -in store.key -passout pass:key-secret |
    cat - store.chain >"$here/stores/key-$scheme.pem"
done
pack() { openssl pkcs12 -export -inkey store.key -in store.chain -passout pass:store-secret -out "$here/stores/$1.p12" "${@:2}"; }
pack key-usual
pack key-legacy -legacy
pack key-no-mac -nomac -certpbe NONE
pack key-sha512 -macalg sha512 -keypbe aes-128-cbc
pack key-rc4 -legacy -keypbe PBE-SHA1-RC4-128 -certpbe PBE-SHA1-RC2-128

java "$here/Verdicts.java" "$here" >"$here/verdicts.tsv"
