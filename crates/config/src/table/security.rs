//! Authorization, TLS, SASL and delegation tokens.

use crate::setting::settings;

settings! { pub(super) SECURITY:
    string "authorizer.class.name" = "", any, read_only, done:
        "The authorizer class, which enforces ACLs.";
    long "connections.max.reauth.ms" = "0", any, read_only, done:
        "Maximum lifetime of a SASL session before the client must re-authenticate; 0 means no limit.";
    int "sasl.server.max.receive.size" = "524288", any, read_only, done:
        "Largest message accepted during a SASL login.";
    string "security.providers" = null, any, read_only, java:
        "Java classes that provide security algorithms. A node does not start if it is set.";
    class "principal.builder.class" = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", any, per_broker, done:
        "Class that builds the principal of an authenticated connection; only Kafka's built-in classes are accepted.";
    string "ssl.client.auth" = "none", one_of("required", "requested", "none"), per_broker, done:
        "Whether clients must show a certificate: `required`, `requested` or `none`.";
    string "ssl.principal.mapping.rules" = "DEFAULT", any, read_only, done:
        "Rules that turn a certificate's distinguished name into a user name.";
    boolean "ssl.allow.dn.changes" = "false", any, read_only, done:
        "Whether a reloaded certificate may have a different distinguished name.";
    boolean "ssl.allow.san.changes" = "false", any, read_only, done:
        "Whether a reloaded certificate may have different subject alternative names.";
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
        "File with revocation lists, in PEM or DER; the certificates on them are rejected.";
    string "ssl.keymanager.algorithm" = "SunX509", any, per_broker, moot:
        "Java algorithm of the key manager.";
    string "ssl.trustmanager.algorithm" = "PKIX", any, per_broker, moot:
        "Java algorithm of the trust manager.";
    string "ssl.endpoint.identification.algorithm" = "https", any, per_broker, done:
        "How a server's host name is checked; empty does not check it.";
    string "ssl.secure.random.implementation" = null, any, per_broker, moot:
        "Java's random number source for TLS.";
    int "ssl.max.net.write.buffer.bytes" = "131072", between(65_536, 1_048_576), cluster_wide, moot:
        "Limit on a connection's unsent replies to TLS key updates; Klamm queues at most one reply.";
    list "ssl.cipher.suites" = "", any, per_broker, done:
        "Cipher suites accepted; empty accepts the defaults.";
    class "ssl.engine.factory.class" = null, any, per_broker, done:
        "Class that creates TLS engines; only Kafka's built-in classes are accepted.";
    string "sasl.mechanism.inter.broker.protocol" = "GSSAPI", any, per_broker, done:
        "SASL mechanism between brokers.";
    list "sasl.enabled.mechanisms" = "GSSAPI", any, per_broker, done:
        "SASL mechanisms offered to clients.";
    class "sasl.server.callback.handler.class" = null, any, read_only, done:
        "Class that verifies SASL credentials; only Kafka's built-in classes are accepted.";
    list "sasl.kerberos.principal.to.local.rules" = "DEFAULT", any, per_broker, done:
        "Rules that turn a Kerberos principal into a user name.";
    password "sasl.jaas.config" = null, any, per_broker, done:
        "Login modules and their options, in the JAAS format.";
    class "sasl.client.callback.handler.class" = null, any, read_only, java:
        "Class that supplies this broker's own SASL credentials.";
    class "sasl.login.class" = null, any, read_only, java:
        "Java class that performs this broker's own SASL login.";
    class "sasl.login.callback.handler.class" = null, any, read_only, done:
        "Class that supplies credentials for this broker's own login; only Kafka's built-in classes are accepted.";
    string "sasl.kerberos.service.name" = null, any, per_broker, done:
        "Kerberos service name that brokers run as.";
    string "sasl.kerberos.kinit.cmd" = "/usr/bin/kinit", any, per_broker, moot:
        "Path of `kinit`.";
    double "sasl.kerberos.ticket.renew.window.factor" = "0.8", any, per_broker, moot:
        "Fraction of a Kerberos ticket's lifetime after which it is renewed.";
    double "sasl.kerberos.ticket.renew.jitter" = "0.05", any, per_broker, moot:
        "Random jitter added to the Kerberos ticket renewal time.";
    long "sasl.kerberos.min.time.before.relogin" = "60000", any, per_broker, moot:
        "Minimum time between attempts to renew a Kerberos ticket.";
    double "sasl.login.refresh.window.factor" = "0.8", any, per_broker, done:
        "Fraction of a SASL credential's lifetime after which it is refreshed.";
    double "sasl.login.refresh.window.jitter" = "0.05", any, per_broker, moot:
        "Random jitter added to the time at which a SASL credential is refreshed.";
    short "sasl.login.refresh.min.period.seconds" = "60", any, per_broker, moot:
        "Shortest time between two refreshes of a credential.";
    short "sasl.login.refresh.buffer.seconds" = "300", any, per_broker, moot:
        "Buffer time to keep before a credential expires when scheduling its refresh.";
    int "sasl.login.connect.timeout.ms" = null, any, read_only, done:
        "Connect timeout to the identity provider.";
    int "sasl.login.read.timeout.ms" = null, any, read_only, done:
        "Read timeout from the identity provider.";
    long "sasl.login.retry.backoff.max.ms" = "10000", any, read_only, moot:
        "Maximum backoff between attempts to log in to the identity provider.";
    long "sasl.login.retry.backoff.ms" = "100", any, read_only, moot:
        "Initial backoff between attempts to log in to the identity provider.";
    class "sasl.oauthbearer.jwt.retriever.class" = "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever", any, read_only, done:
        "Class that retrieves OAuth tokens; Kafka's `JwtBearerJwtRetriever` selects the jwt-bearer grant.";
    class "sasl.oauthbearer.jwt.validator.class" = "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator", any, read_only, done:
        "Class that validates OAuth tokens; only Kafka's built-in classes are accepted.";
    string "sasl.oauthbearer.scope" = null, any, read_only, done:
        "Scope asked for in token requests.";
    string "sasl.oauthbearer.client.credentials.client.id" = null, any, read_only, done:
        "Client id in token requests.";
    password "sasl.oauthbearer.client.credentials.client.secret" = null, any, read_only, done:
        "Client secret in token requests.";
    string "sasl.oauthbearer.assertion.algorithm" = "RS256", one_of_any_case("ES256", "RS256"), read_only, done:
        "Algorithm that signs OAuth JWT assertions: RS256 or ES256.";
    string "sasl.oauthbearer.assertion.claim.aud" = null, any, read_only, done:
        "Audience claim of assertions.";
    int "sasl.oauthbearer.assertion.claim.exp.seconds" = "300", between(0, 86_400), read_only, done:
        "How long an OAuth JWT assertion is valid.";
    string "sasl.oauthbearer.assertion.claim.iss" = null, any, read_only, done:
        "Issuer claim of assertions.";
    boolean "sasl.oauthbearer.assertion.claim.jti.include" = "false", any, read_only, done:
        "Whether each OAuth JWT assertion gets a unique id (the jti claim).";
    int "sasl.oauthbearer.assertion.claim.nbf.seconds" = "60", between(0, 3600), read_only, done:
        "How far in the past the validity of an OAuth JWT assertion begins (the nbf claim).";
    string "sasl.oauthbearer.assertion.claim.sub" = null, any, read_only, done:
        "Subject claim of assertions.";
    string "sasl.oauthbearer.assertion.file" = null, any, read_only, done:
        "File with a pre-generated OAuth JWT assertion.";
    string "sasl.oauthbearer.assertion.private.key.file" = null, any, read_only, done:
        "PEM file with the private key that signs OAuth JWT assertions.";
    password "sasl.oauthbearer.assertion.private.key.passphrase" = null, any, read_only, done:
        "Passphrase of the private key that signs OAuth JWT assertions.";
    string "sasl.oauthbearer.assertion.template.file" = null, any, read_only, done:
        "Template file with headers and claims for OAuth JWT assertions.";
    string "sasl.oauthbearer.scope.claim.name" = "scope", any, read_only, done:
        "Name of the claim that holds the scope.";
    string "sasl.oauthbearer.sub.claim.name" = "sub", any, read_only, done:
        "Name of the claim that holds the subject.";
    string "sasl.oauthbearer.token.endpoint.url" = null, any, read_only, done:
        "Where tokens are fetched.";
    string "sasl.oauthbearer.jwks.endpoint.url" = null, any, read_only, done:
        "URL of the identity provider's JWKS, the keys that verify token signatures.";
    long "sasl.oauthbearer.jwks.endpoint.refresh.ms" = "3600000", any, read_only, done:
        "How often the identity provider's signing keys (JWKS) are refreshed.";
    long "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms" = "100", any, read_only, done:
        "Initial backoff between attempts to fetch the identity provider's signing keys (JWKS).";
    long "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms" = "10000", any, read_only, done:
        "Maximum backoff between attempts to fetch the identity provider's signing keys (JWKS).";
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
        "Maximum lifetime of a delegation token, including renewals.";
    long "delegation.token.expiry.time.ms" = "86400000", at_least(1), read_only, done:
        "How long a delegation token is valid before it must be renewed.";
    long "delegation.token.expiry.check.interval.ms" = "3600000", at_least(1), read_only, done:
        "How often expired delegation tokens are removed.";
}
