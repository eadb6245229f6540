//! Settings with which a broker reaches the schema registry, under the names of Confluent Server.

use crate::setting::settings;

settings! { pub(super) VALIDATION:
    password "confluent.schema.registry.url" = null, any, read_only, done, when_set():
        "URLs of the schema registry against which topics validate records, separated by commas; unset takes `klamm.registry.listener`.";
    string "confluent.basic.auth.credentials.source" = null, any, read_only, done, when_set():
        "`USER_INFO` logs in at the registry with `confluent.basic.auth.user.info`, `URL` with the user and password in its URL.";
    password "confluent.basic.auth.user.info" = null, any, read_only, done, when_set():
        "The broker's `user:password` at the registry.";
    string "confluent.bearer.auth.credentials.source" = null, any, read_only, done, when_set():
        "`STATIC_TOKEN` logs in at the registry with `confluent.bearer.auth.token`.";
    password "confluent.bearer.auth.token" = null, any, read_only, done, when_set():
        "The broker's bearer token at the registry.";
    string "confluent.ssl.truststore.location" = null, any, read_only, done, when_set():
        "The trust store for a registry with HTTPS.";
    password "confluent.ssl.truststore.password" = null, any, read_only, done, when_set():
        "The password of that trust store.";
    string "confluent.ssl.truststore.type" = null, any, read_only, done, when_set():
        "The format of that trust store.";
    string "confluent.ssl.keystore.location" = null, any, read_only, done, when_set():
        "The key store with the broker's certificate for the registry.";
    password "confluent.ssl.keystore.password" = null, any, read_only, done, when_set():
        "The password of that key store.";
    string "confluent.ssl.keystore.type" = null, any, read_only, done, when_set():
        "The format of that key store.";
    password "confluent.ssl.key.password" = null, any, read_only, done, when_set():
        "The password of the key in that key store.";
    int "confluent.schema.registry.max.cache.size" = "10000", at_least(1), read_only, done, when_set():
        "Number of registry responses that a broker caches.";
}
