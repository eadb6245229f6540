//! Klamm's own settings, which Kafka does not have.

use crate::setting::settings;

settings! { pub(super) KLAMM:
    boolean "klamm.acl.wildcard.topics.only" = "true", any, read_only, done:
        "Whether a [grant on all topics](acls.md#grants-on-all-topics) applies only to real topics, and not to \
         connectors, schema subjects, secrets, plug-ins or the web console's masked fields, whose permissions Klamm \
         also expresses as topic ACLs.";
    boolean "klamm.balance.enable" = "false", any, cluster_wide, done:
        "Whether the cluster [balances itself](balancing.md): it moves replicas onto new brokers and off full disks, \
         and rebuilds the replicas of a broker that stays offline.";
    int "klamm.balance.disk.max.percent" = "85", between(1, 100), cluster_wide, done:
        "Disk usage, in percent, above which the partition balancer moves replicas off a volume.";
    list "klamm.balance.draining.brokers" = "", any, cluster_wide, done:
        "Set by `klamm broker decommission`: the brokers that are being drained, each with its throttle if it has one.";
    list "klamm.balance.maintenance.brokers" = "", any, cluster_wide, done:
        "Set by `klamm broker maintenance`: the brokers in maintenance, which lead a partition only if no other \
         replica can.";
    list "klamm.balance.excluded.brokers" = "", any, cluster_wide, done:
        "Ids of brokers that get no replicas from the balancer.";
    list "klamm.balance.excluded.topics" = "", any, cluster_wide, done:
        "Topics whose replicas the balancer leaves where they are; a name that ends in `*` is a prefix.";
    string "klamm.balance.in.flight" = "", any, cluster_wide, done:
        "Internal marker that the automatic partition balancer sets while its replication throttles are active, so \
         that the throttles are removed even if the balancer is disabled in the meantime.";
    long "klamm.balance.interval.ms" = "30000", at_least(100), cluster_wide, done:
        "Interval at which the balancer checks the cluster.";
    long "klamm.balance.rebuild.after.ms" = "1800000", at_least(-1), cluster_wide, done:
        "How long a broker may be offline before the balancer rebuilds its replicas on other brokers; -1 disables this.";
    long "klamm.balance.throttle.bytes.per.second" = "52428800", at_least(1024), cluster_wide, done:
        "Rate at which each broker may send, and receive, the replicas that the balancer moves.";
    string "klamm.cluster.id" = "", any, read_only, done:
        "The id of the cluster that this node belongs to. If it is set, the node never formats its own directories, and does not start on those of another cluster.";
    string "klamm.console.listener" = "", any, read_only, done:
        "Address, as `host:port` or `https://host:port`, where the web console is served; if empty, the console is \
         disabled.";
    string "klamm.console.broker.listener.name" = "", any, read_only, done:
        "The listener through which the web console connects to the brokers; if empty, the console picks a listener, \
         preferring one with password authentication.";
    password "klamm.console.connect.url" = null, any, read_only, done:
        "URL of a Connect worker whose connectors the web console shows; it may hold `user:password@`.";
    string "klamm.console.hosts" = "", any, read_only, done:
        "Host names, separated by commas, under which browsers may open the web console, the registry and the metrics, in addition to `localhost`, IP addresses and the machine's name.";
    string "klamm.console.masks.file" = "", any, read_only, done:
        "File with the rules by which the web console masks fields of records; if empty, nothing is masked.";
    string "klamm.console.oidc.authorization.parameters" = "", any, read_only, done:
        "Additional parameters for the web console's OpenID Connect login, as `name=value&name=value`, such as \
         `audience` or `resource`.";
    string "klamm.console.oidc.client.id" = "", any, read_only, done:
        "The id under which the OpenID provider knows the web console.";
    password "klamm.console.oidc.client.secret" = null, any, read_only, done:
        "The secret of `klamm.console.oidc.client.id`; unset makes the web console a public client.";
    string "klamm.console.oidc.issuer.url" = "", any, read_only, done:
        "The OpenID provider through which web console users log in; if empty, the console asks for Kafka credentials instead.";
    string "klamm.console.oidc.name.claim" = "sub", any, read_only, done:
        "The claim that identifies a user in the web console and in its audit log.";
    string "klamm.console.oidc.scope" = "openid", any, read_only, done:
        "The scopes, separated by spaces, that the web console asks the OpenID provider for.";
    password "klamm.console.oidc.session.secret" = null, any, read_only, done:
        "Secret of at least 32 random characters that protects web console sessions. Use the same value on all \
         consoles behind one address, so that each accepts the others' sessions; if unset, a session is valid only on \
         the console that created it.";
    string "klamm.console.oidc.token" = "auto", one_of("auto", "access", "id"), read_only, done:
        "The token with which web console users authenticate to the brokers: the `access` token, the `id` token, or with `auto` the ID token only if the brokers reject an opaque access token.";
    string "klamm.console.oidc.truststore.location" = "", any, read_only, done:
        "A PEM file with the CAs for the OpenID provider's certificate; if empty, the system's CAs are trusted.";
    string "klamm.console.public.url" = "", any, read_only, done:
        "The address at which browsers open the web console behind a reverse proxy, with its path; OpenID Connect needs it too.";
    boolean "klamm.console.read.only" = "false", any, read_only, done:
        "Whether the web console is read-only.";
    password "klamm.console.registry.url" = null, any, read_only, done:
        "URL of the schema registry with which the web console decodes records; the default is \
         `klamm.registry.listener`.";
    boolean "klamm.cut.off.detection.enable" = "true", any, read_only, done:
        "Whether a broker that is partitioned from its cluster closes its client connections; with `false` it serves stale metadata, as Kafka does.";
    int "klamm.cut.off.timeout.ms" = "3000", at_least(100), cluster_wide, done:
        "A broker that cannot reach a controller for this long, and gets no response from other brokers either, considers itself partitioned and steps down.";
    boolean "klamm.dead.broker.detection.enable" = "true", any, cluster_wide, done:
        "Whether the controller fences a broker immediately if its ports refuse connections; with `false` it waits for \
         the session timeout, as Kafka does.";
    long "klamm.disk.free.bytes.min" = "1073741824", at_least(0), cluster_wide, done:
        "A log directory is considered nearly full when its free space is below both this value and 5 % of its volume. \
         A [nearly full disk](sick-nodes.md#free-space-on-a-full-disk) rejects producers' writes; 0 disables the check.";
    int "klamm.disk.timeout.ms" = "1500", at_least(0), cluster_wide, done:
        "A log directory is considered unresponsive if it completes no write for this long, and slow if it completes hardly any for twice as long; 0 disables the check.";
    boolean "klamm.durable.writes.enable" = "true", any, read_only, done:
        "Whether a leader that is the only in-sync replica syncs records before it commits them, and all other records \
         are synced within about a second. With `false`, only `flush.messages` and `flush.ms` cause syncs, as in \
         Kafka. See [fsync](producers.md#survive-a-power-failure-with-fsync).";
    boolean "klamm.log.cleaner.wait.for.replicas" = "true", any, cluster_wide, done:
        "Whether compaction keeps tombstones and transaction markers until every replica has them; with `false` an offline replica misses them, as in Kafka.";
    long "klamm.metadata.reserve.bytes" = "16777216", at_least(0), cluster_wide, done:
        "Disk space that is reserved so that the metadata log can still be written when the disk is full. It is capped \
         at 2 % of the volume; 0 reserves none.";
    string "klamm.metrics.listener" = "", any, read_only, done:
        "Address, as `host:port`, where `/metrics`, `/health` and `/ready` are served over HTTP; if empty, they are \
         disabled.";
    long "klamm.producer.ids.per.hour.max" = "0", at_least(0), cluster_wide, done:
        "How many [producer ids](limits.md#producer-ids) a broker gives one client within an hour; with 0 there is no limit.";
    list "klamm.rack.subnets" = "", any, cluster_wide, done:
        "Maps client IP addresses to racks, as `SUBNET=RACK,…`, so that [`klamm cluster cost`](zones.md#the-bill) can \
         measure their traffic between racks.";
    string "klamm.registry.listener" = "", any, read_only, done:
        "Address, as `host:port`, where the schema registry is served over HTTP; if empty, the registry is disabled.";
    string "klamm.registry.broker.listener.name" = "", any, read_only, done:
        "The listener against which schema registry clients are authenticated; if empty, the registry picks a broker \
         listener, preferring one with password authentication.";
    string "klamm.registry.config.file" = "", any, read_only, done:
        "A file with additional schema registry settings, in the format that `klamm registry` accepts.";
    string "klamm.rest.listener" = "", any, read_only, done:
        "Address, as `host:port`, where the REST proxy is served over HTTP; if empty, the proxy is disabled.";
    string "klamm.rest.broker.listener.name" = "", any, read_only, done:
        "The listener against which REST proxy clients are authenticated; if empty, the proxy picks a broker listener, \
         preferring one with password authentication.";
    string "klamm.rest.config.file" = "", any, read_only, done:
        "A file with additional REST proxy settings, in the format that `klamm rest` accepts.";
    string "klamm.sasl.oauthbearer.groups.claim.name" = null, any, read_only, done:
        "The OAuth token claim that lists a user's groups, which ACLs refer to as `Group:NAME`; a path such as \
         `realm_access.roles` works too.";
    long "klamm.scrub.bytes.per.second" = "16777216", at_least(0), cluster_wide, done:
        "The rate at which a broker's [scrub](disasters.md#the-scrub), its background check for corruption, reads the \
         logs; 0 is no limit. If it is not set, a broker with large logs raises the rate, up to 128 MiB/s.";
    long "klamm.scrub.interval.ms" = "604800000", at_least(0), cluster_wide, done:
        "How often a broker reads all its logs to detect corruption; with 0, this check runs only when started with \
         `klamm cluster scrub`.";
    boolean "klamm.step.down.enable" = "true", any, cluster_wide, done:
        "Whether a [degraded broker](sick-nodes.md) reports its faults to the controller, which may then move leadership away from it; with `false` it only logs them.";
    long "klamm.trash.retention.ms" = "0", at_least(0), cluster_wide, done:
        "How long a deleted topic stays in the [trash](disasters.md#the-trash), if that is longer than its `file.delete.delay.ms`.";
    int "klamm.worker.threads" = "0", at_least(0), read_only, done:
        "Threads that handle connections and requests; 0 is one for each core.";
}
