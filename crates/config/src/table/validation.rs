//! Settings with which a broker reaches the schema registry, under the names of Confluent Server.

use crate::setting::settings;

settings! { pub(super) VALIDATION:
    password "confluent.schema.registry.url" = null, any, read_only, done, when_set():
        "URLs of the schema registry against which topics validate records, separated by commas; the default is \
         `klamm.registry.listener`.";
    string "confluent.basic.auth.credentials.source" = null, any, read_only, done, when_set():
        "Source of the broker's schema registry credentials: `USER_INFO` uses `confluent.basic.auth.user.info`, and \
         `URL` the user and password in the registry's URL.";
    password "confluent.basic.auth.user.info" = null, any, read_only, done, when_set():
        "The broker's `user:password` for the schema registry.";
    string "confluent.bearer.auth.credentials.source" = null, any, read_only, done, when_set():
        "With `STATIC_TOKEN`, the broker authenticates to the schema registry with `confluent.bearer.auth.token`.";
    password "confluent.bearer.auth.token" = null, any, read_only, done, when_set():
        "The broker's bearer token for the schema registry.";
    string "confluent.ssl.truststore.location" = null, any, read_only, done, when_set():
        "The trust store for HTTPS connections to the schema registry.";
    password "confluent.ssl.truststore.password" = null, any, read_only, done, when_set():
        "The password of the trust store for the schema registry.";
    string "confluent.ssl.truststore.type" = null, any, read_only, done, when_set():
        "The format of the trust store for the schema registry.";
    string "confluent.ssl.keystore.location" = null, any, read_only, done, when_set():
        "The key store with the broker's certificate for the registry.";
    password "confluent.ssl.keystore.password" = null, any, read_only, done, when_set():
        "The password of the key store for the schema registry.";
    string "confluent.ssl.keystore.type" = null, any, read_only, done, when_set():
        "The format of the key store for the schema registry.";
    password "confluent.ssl.key.password" = null, any, read_only, done, when_set():
        "The password of the private key in the key store for the schema registry.";
    int "confluent.schema.registry.max.cache.size" = "10000", at_least(1), read_only, done, when_set():
        "Number of schema registry responses that a broker caches.";
}
