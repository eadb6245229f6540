//! Klamm's own settings, which Kafka does not have.

use crate::setting::settings;

settings! { pub(super) KLAMM:
    boolean "klamm.acl.wildcard.topics.only" = "false", any, read_only, done:
        "Whether a [grant on all topics](acls.md#grants-on-all-topics) matches no connector, subject, secret, plug-in or mask.";
    boolean "klamm.balance.enable" = "false", any, cluster_wide, done:
        "Whether the cluster [balances itself](balancing.md): it fills new brokers, relieves full disks, and rebuilds the replicas of a broker that stays away.";
    int "klamm.balance.disk.max.percent" = "85", between(1, 100), cluster_wide, done:
        "Share of a volume above which the balancer moves replicas off it.";
    list "klamm.balance.draining.brokers" = "", any, cluster_wide, done:
        "Set by `klamm broker decommission`: the brokers that are being emptied, each with its throttle if it has one.";
    list "klamm.balance.maintenance.brokers" = "", any, cluster_wide, done:
        "Set by `klamm broker maintenance`: the brokers that lead only where no other replica can.";
    list "klamm.balance.excluded.brokers" = "", any, cluster_wide, done:
        "Ids of brokers that get no replicas from the balancer.";
    list "klamm.balance.excluded.topics" = "", any, cluster_wide, done:
        "Topics whose replicas the balancer leaves where they are; a name that ends in `*` is a prefix.";
    string "klamm.balance.in.flight" = "", any, cluster_wide, done:
        "Set by the balancer while it has throttles on, so that they are taken off even if it is switched off.";
    long "klamm.balance.interval.ms" = "30000", at_least(100), cluster_wide, done:
        "Time between two looks of the balancer at the cluster.";
    long "klamm.balance.rebuild.after.ms" = "1800000", at_least(-1), cluster_wide, done:
        "Time for which a broker may be away before the balancer rebuilds its replicas on others; -1 never does.";
    long "klamm.balance.throttle.bytes.per.second" = "52428800", at_least(1024), cluster_wide, done:
        "Rate at which each broker may send, and receive, the replicas that the balancer moves.";
    string "klamm.cluster.id" = "", any, read_only, done:
        "The id of the cluster that this node belongs to. If it is set, the node never formats its own directories, and does not start on those of another cluster.";
    string "klamm.console.listener" = "", any, read_only, done:
        "Address, as `host:port` or `https://host:port`, where the web console is served; empty runs none.";
    string "klamm.console.broker.listener.name" = "", any, read_only, done:
        "The listener through which the web console reaches the brokers; empty prefers one that asks for a password.";
    password "klamm.console.connect.url" = null, any, read_only, done:
        "URL of a Connect worker whose connectors the web console shows; it may hold `user:password@`.";
    string "klamm.console.hosts" = "", any, read_only, done:
        "Host names, separated by commas, under which browsers may open the web console, the registry and the metrics, beside `localhost`, IP addresses and the machine's name.";
    string "klamm.console.masks.file" = "", any, read_only, done:
        "File with the rules by which the web console masks fields of records; empty masks nothing.";
    string "klamm.console.oidc.authorization.parameters" = "", any, read_only, done:
        "Further parameters, as `name=value&name=value`, of the web console's login by OpenID Connect, such as `audience` or `resource`.";
    string "klamm.console.oidc.client.id" = "", any, read_only, done:
        "The id under which the OpenID provider knows the web console.";
    password "klamm.console.oidc.client.secret" = null, any, read_only, done:
        "The secret of `klamm.console.oidc.client.id`; unset makes the web console a public client.";
    string "klamm.console.oidc.issuer.url" = "", any, read_only, done:
        "The OpenID provider at which visitors of the web console log in; empty asks for a Kafka user instead.";
    string "klamm.console.oidc.name.claim" = "sub", any, read_only, done:
        "The claim that names a visitor in the web console and in its audit log.";
    string "klamm.console.oidc.scope" = "openid", any, read_only, done:
        "The scopes, separated by spaces, that the web console asks the OpenID provider for.";
    password "klamm.console.oidc.session.secret" = null, any, read_only, done:
        "At least 32 random characters, the same on all web consoles behind one address, so that each takes the sessions of the others; unset keeps a session on the console of its login.";
    string "klamm.console.oidc.token" = "auto", one_of("auto", "access", "id"), read_only, done:
        "The token with which visitors of the web console log in to the brokers: the `access` token, the `id` token, or with `auto` the ID token only if the brokers refuse an opaque access token.";
    string "klamm.console.oidc.truststore.location" = "", any, read_only, done:
        "A PEM file with the authorities of the OpenID provider's certificate; empty trusts the machine's.";
    string "klamm.console.public.url" = "", any, read_only, done:
        "The address at which browsers open the web console behind a reverse proxy, with its path; OpenID Connect needs it too.";
    boolean "klamm.console.read.only" = "false", any, read_only, done:
        "Whether the web console refuses every change.";
    password "klamm.console.registry.url" = null, any, read_only, done:
        "URL of the schema registry with which the web console decodes records; unset takes `klamm.registry.listener`.";
    boolean "klamm.cut.off.detection.enable" = "true", any, read_only, done:
        "Whether a broker that has lost its cluster sends its clients away; with `false` it answers from old metadata, as Kafka does.";
    int "klamm.cut.off.timeout.ms" = "3000", at_least(100), cluster_wide, done:
        "A broker that hears from no controller for this long, while other brokers do not answer either, steps down as cut off.";
    boolean "klamm.dead.broker.detection.enable" = "true", any, cluster_wide, done:
        "Whether the controller fences a broker at once if its ports refuse connections; with `false` it waits for the session, as Kafka does.";
    long "klamm.disk.free.bytes.min" = "1073741824", at_least(0), cluster_wide, done:
        "A log directory counts as nearly full with less room than this, or than 5 % of its volume if that is less; with 0 it never does.";
    int "klamm.disk.timeout.ms" = "1500", at_least(0), cluster_wide, done:
        "A log directory counts as silent when it completes no write for this long, and as slow with hardly any for twice as long; with 0 it never does.";
    boolean "klamm.log.cleaner.wait.for.replicas" = "true", any, cluster_wide, done:
        "Whether compaction keeps tombstones and transaction markers until every replica has them; with `false` a replica that is away misses them, as in Kafka.";
    long "klamm.metadata.reserve.bytes" = "16777216", at_least(0), cluster_wide, done:
        "Room that is set aside for the metadata log to use on a full disk, at most 2 % of its volume; 0 keeps none.";
    string "klamm.metrics.listener" = "", any, read_only, done:
        "Address, as `host:port`, where `/metrics`, `/health` and `/ready` are served over HTTP; empty serves none.";
    long "klamm.producer.ids.per.hour.max" = "0", at_least(0), cluster_wide, done:
        "How many [producer ids](limits.md#producer-ids) a broker gives one client within an hour; with 0 there is no limit.";
    list "klamm.rack.subnets" = "", any, cluster_wide, done:
        "The racks of clients by their addresses, as `SUBNET=RACK,…`, so that [`klamm cluster cost`](zones.md#the-bill) can measure their traffic between racks.";
    string "klamm.registry.listener" = "", any, read_only, done:
        "Address, as `host:port`, where the schema registry is served over HTTP; empty runs none.";
    string "klamm.registry.broker.listener.name" = "", any, read_only, done:
        "The listener at which the schema registry's callers log in; empty prefers one that asks for a password.";
    string "klamm.registry.config.file" = "", any, read_only, done:
        "A file with further settings of the schema registry, as `klamm registry` takes them.";
    string "klamm.rest.listener" = "", any, read_only, done:
        "Address, as `host:port`, where the REST proxy is served over HTTP; empty runs none.";
    string "klamm.rest.broker.listener.name" = "", any, read_only, done:
        "The listener at which the REST proxy's callers log in; empty prefers one that asks for a password.";
    string "klamm.rest.config.file" = "", any, read_only, done:
        "A file with further settings of the REST proxy, as `klamm rest` takes them.";
    string "klamm.sasl.oauthbearer.groups.claim.name" = null, any, read_only, done:
        "The claim with a user's groups, which ACLs name as `Group:NAME`; a path such as `realm_access.roles` works too.";
    long "klamm.scrub.bytes.per.second" = "16777216", at_least(0), cluster_wide, done:
        "The rate at which a broker's [scrub](disasters.md#the-scrub) reads; 0 is no limit. If it is not set, a broker with large logs raises it, up to 128 MiB/s.";
    long "klamm.scrub.interval.ms" = "604800000", at_least(0), cluster_wide, done:
        "How often a broker reads all its logs to find damage; with 0 only `klamm cluster scrub` does.";
    boolean "klamm.step.down.enable" = "true", any, cluster_wide, done:
        "Whether a [sick broker](sick-nodes.md) reports to the controller, which may then move its leaders; with `false` it only logs its faults.";
    long "klamm.trash.retention.ms" = "0", at_least(0), cluster_wide, done:
        "How long a deleted topic stays in the [trash](disasters.md#the-trash), if that is longer than its `file.delete.delay.ms`.";
    int "klamm.worker.threads" = "0", at_least(0), read_only, done:
        "Threads that handle connections and requests; 0 is one for each core.";
}
