//! Authorization, TLS, SASL and delegation tokens.

use crate::setting::settings;

settings! { pub(super) SECURITY:
    string "authorizer.class.name" = "", any, read_only, done:
        "Class that decides what clients may do.";
    long "connections.max.reauth.ms" = "0", any, read_only, done:
        "A SASL session older than this must log in again; 0 never.";
    int "sasl.server.max.receive.size" = "524288", any, read_only, done:
        "Largest message accepted during a SASL login.";
    string "security.providers" = null, any, read_only, moot:
        "Classes that provide security algorithms.";
    class "principal.builder.class" = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", any, per_broker, done:
        "Class that makes a principal from an authenticated connection; only Kafka's own are accepted.";
    string "ssl.client.auth" = "none", one_of("required", "requested", "none"), per_broker, done:
        "Whether clients must show a certificate: `required`, `requested` or `none`.";
    string "ssl.principal.mapping.rules" = "DEFAULT", any, read_only, done:
        "Rules that turn a certificate's distinguished name into a user name.";
    boolean "ssl.allow.dn.changes" = "false", any, read_only, done:
        "Let a new certificate have another distinguished name.";
    boolean "ssl.allow.san.changes" = "false", any, read_only, done:
        "Let a new certificate have other alternative names.";
    string "ssl.protocol" = "TLSv1.3", any, per_broker, done:
        "Newest TLS version, unless `ssl.enabled.protocols` is set.";
    string "ssl.provider" = null, any, per_broker, moot:
        "Java security provider for TLS.";
    list "ssl.enabled.protocols" = "TLSv1.2,TLSv1.3", any, per_broker, done:
        "TLS versions accepted.";
    string "ssl.keystore.type" = "JKS", any, per_broker, done:
        "Format of the key store: JKS, PKCS12 or PEM. Klamm recognises it by the content.";
    string "ssl.keystore.location" = null, any, per_broker, done:
        "File with the key store.";
    password "ssl.keystore.password" = null, any, per_broker, done:
        "Password of the key store.";
    password "ssl.key.password" = null, any, per_broker, done:
        "Password of the private key.";
    password "ssl.keystore.key" = null, any, per_broker, done:
        "Private key in PEM, in place of a file.";
    password "ssl.keystore.certificate.chain" = null, any, per_broker, done:
        "Certificate chain in PEM, in place of a file.";
    string "ssl.truststore.type" = "JKS", any, per_broker, done:
        "Format of the trust store: JKS, PKCS12 or PEM. Klamm recognises it by the content.";
    string "ssl.truststore.location" = null, any, per_broker, done:
        "File with the trust store.";
    password "ssl.truststore.password" = null, any, per_broker, done:
        "Password of the trust store.";
    password "ssl.truststore.certificates" = null, any, per_broker, done:
        "Trusted certificates in PEM, in place of a file.";
    string "klamm.ssl.crl.location" = null, any, per_broker, done:
        "File with revocation lists, in PEM or DER; the certificates on them are refused.";
    string "ssl.keymanager.algorithm" = "SunX509", any, per_broker, moot:
        "Java algorithm of the key manager.";
    string "ssl.trustmanager.algorithm" = "PKIX", any, per_broker, moot:
        "Java algorithm of the trust manager.";
    string "ssl.endpoint.identification.algorithm" = "https", any, per_broker, done:
        "How a server's host name is checked; empty does not check it.";
    string "ssl.secure.random.implementation" = null, any, per_broker, moot:
        "Java's random number source for TLS.";
    list "ssl.cipher.suites" = "", any, per_broker, done:
        "Cipher suites accepted; empty accepts the defaults.";
    class "ssl.engine.factory.class" = null, any, per_broker, done:
        "Class that makes TLS engines; only Kafka's own are accepted.";
    string "sasl.mechanism.inter.broker.protocol" = "GSSAPI", any, per_broker, done:
        "SASL mechanism between brokers.";
    list "sasl.enabled.mechanisms" = "GSSAPI", any, per_broker, done:
        "SASL mechanisms offered to clients.";
    class "sasl.server.callback.handler.class" = null, any, read_only, done:
        "Class that checks SASL logins; only Kafka's own are accepted.";
    list "sasl.kerberos.principal.to.local.rules" = "DEFAULT", any, per_broker, done:
        "Rules that turn a Kerberos principal into a user name.";
    password "sasl.jaas.config" = null, any, per_broker, done:
        "Login modules and their options, in the JAAS format.";
    class "sasl.client.callback.handler.class" = null, any, read_only, java:
        "Class that supplies this broker's own SASL credentials.";
    class "sasl.login.class" = null, any, read_only, java:
        "Class that logs this broker in.";
    class "sasl.login.callback.handler.class" = null, any, read_only, done:
        "Class that supplies credentials for this broker's own login; only Kafka's own are accepted.";
    string "sasl.kerberos.service.name" = null, any, per_broker, done:
        "Kerberos service name that brokers run as.";
    string "sasl.kerberos.kinit.cmd" = "/usr/bin/kinit", any, per_broker, moot:
        "Path of `kinit`.";
    double "sasl.kerberos.ticket.renew.window.factor" = "0.8", any, per_broker, moot:
        "Part of a ticket's life after which it is renewed.";
    double "sasl.kerberos.ticket.renew.jitter" = "0.05", any, per_broker, moot:
        "Random jitter added to the renewal time.";
    long "sasl.kerberos.min.time.before.relogin" = "60000", any, per_broker, moot:
        "Shortest time between two tries to renew a ticket.";
    double "sasl.login.refresh.window.factor" = "0.8", any, per_broker, done:
        "Part of a credential's life after which it is refreshed.";
    double "sasl.login.refresh.window.jitter" = "0.05", any, per_broker, moot:
        "Random jitter added to the refresh time.";
    short "sasl.login.refresh.min.period.seconds" = "60", any, per_broker, moot:
        "Shortest time between two refreshes of a credential.";
    short "sasl.login.refresh.buffer.seconds" = "300", any, per_broker, moot:
        "Buffer time to keep before a credential expires when scheduling its refresh.";
    int "sasl.login.connect.timeout.ms" = null, any, read_only, done:
        "Connect timeout to the identity provider.";
    int "sasl.login.read.timeout.ms" = null, any, read_only, done:
        "Read timeout from the identity provider.";
    long "sasl.login.retry.backoff.max.ms" = "10000", any, read_only, moot:
        "Longest wait between two tries to log in at the identity provider.";
    long "sasl.login.retry.backoff.ms" = "100", any, read_only, moot:
        "First wait between two tries to log in at the identity provider.";
    class "sasl.oauthbearer.jwt.retriever.class" = "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever", any, read_only, done:
        "Kafka's `JwtBearerJwtRetriever` chooses the jwt-bearer grant.";
    class "sasl.oauthbearer.jwt.validator.class" = "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator", any, read_only, done:
        "Class that checks tokens; only Kafka's own are accepted.";
    string "sasl.oauthbearer.scope" = null, any, read_only, done:
        "Scope asked for in token requests.";
    string "sasl.oauthbearer.client.credentials.client.id" = null, any, read_only, done:
        "Client id in token requests.";
    password "sasl.oauthbearer.client.credentials.client.secret" = null, any, read_only, done:
        "Client secret in token requests.";
    string "sasl.oauthbearer.assertion.algorithm" = "RS256", one_of_any_case("ES256", "RS256"), read_only, done:
        "Algorithm that signs assertions: RS256 or ES256.";
    string "sasl.oauthbearer.assertion.claim.aud" = null, any, read_only, done:
        "Audience claim of assertions.";
    int "sasl.oauthbearer.assertion.claim.exp.seconds" = "300", between(0, 86_400), read_only, done:
        "How long an assertion is valid.";
    string "sasl.oauthbearer.assertion.claim.iss" = null, any, read_only, done:
        "Issuer claim of assertions.";
    boolean "sasl.oauthbearer.assertion.claim.jti.include" = "false", any, read_only, done:
        "Give each assertion a unique id.";
    int "sasl.oauthbearer.assertion.claim.nbf.seconds" = "60", between(0, 3600), read_only, done:
        "How far in the past an assertion's validity begins.";
    string "sasl.oauthbearer.assertion.claim.sub" = null, any, read_only, done:
        "Subject claim of assertions.";
    string "sasl.oauthbearer.assertion.file" = null, any, read_only, done:
        "File with a ready-made assertion.";
    string "sasl.oauthbearer.assertion.private.key.file" = null, any, read_only, done:
        "PEM file with the key that signs assertions.";
    password "sasl.oauthbearer.assertion.private.key.passphrase" = null, any, read_only, done:
        "Passphrase of that key.";
    string "sasl.oauthbearer.assertion.template.file" = null, any, read_only, done:
        "File with headers and claims for assertions.";
    string "sasl.oauthbearer.scope.claim.name" = "scope", any, read_only, done:
        "Name of the claim that holds the scope.";
    string "sasl.oauthbearer.sub.claim.name" = "sub", any, read_only, done:
        "Name of the claim that holds the subject.";
    string "sasl.oauthbearer.token.endpoint.url" = null, any, read_only, done:
        "Where tokens are fetched.";
    string "sasl.oauthbearer.jwks.endpoint.url" = null, any, read_only, done:
        "Where the keys that sign tokens are fetched.";
    long "sasl.oauthbearer.jwks.endpoint.refresh.ms" = "3600000", any, read_only, done:
        "How often those keys are fetched again.";
    long "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms" = "100", any, read_only, done:
        "First wait between two tries to fetch them.";
    long "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms" = "10000", any, read_only, done:
        "Longest wait between two tries to fetch them.";
    int "sasl.oauthbearer.clock.skew.seconds" = "30", any, read_only, done:
        "How far the identity provider's clock may differ.";
    boolean "sasl.oauthbearer.allow.unverified.audience" = "false", any, read_only, done:
        "Accept tokens without checking their audience.";
    list "sasl.oauthbearer.expected.audience" = "", any, read_only, done:
        "Audiences that tokens may be for.";
    boolean "sasl.oauthbearer.allow.unverified.issuer" = "false", any, read_only, done:
        "Accept tokens without checking their issuer.";
    string "sasl.oauthbearer.expected.issuer" = null, any, read_only, done:
        "Issuer that tokens must come from.";
    password "delegation.token.secret.key" = null, any, read_only, done:
        "Key that signs delegation tokens; the same on all nodes.";
    long "delegation.token.max.lifetime.ms" = "604800000", at_least(1), read_only, done:
        "Longest life of a delegation token, renewals included.";
    long "delegation.token.expiry.time.ms" = "86400000", at_least(1), read_only, done:
        "Life of a delegation token until its next renewal.";
    long "delegation.token.expiry.check.interval.ms" = "3600000", at_least(1), read_only, done:
        "How often expired delegation tokens are removed.";
}
