import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.DescribeStreamsGroupsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.config.ConfigResource.Type;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/**
 * Sends unusual requests, and prints the outcome of each.
 *
 * <p>usage: Answers.java (broker ADDRESS LOG_DIR | controller ADDRESS | streams ADDRESS GROUP)
 */
public class Answers {
    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0].equals("controller") ? "bootstrap.controllers" : "bootstrap.servers";
        try (Admin admin = Admin.create(Map.<String, Object>of(bootstrap, arguments[1]))) {
            switch (arguments[0]) {
                case "controller" -> show("cluster", admin.describeCluster().nodes());
                case "streams" -> askForTopology(admin, arguments[2]);
                default -> askBroker(admin, arguments[2]);
            }
        }
    }

    static void askForTopology(Admin admin, String group) throws Exception {
        var options = new DescribeStreamsGroupsOptions().includeTopologyDescription(true);
        var described = admin.describeStreamsGroups(List.of(group), options).all().get().get(group);
        System.out.println("topology: " + described.topologyDescriptionStatus());
    }

    static void askBroker(Admin admin, String directory) throws InterruptedException {
        for (String kind : List.of("consumer", "share", "streams")) {
            set(admin, Type.BROKER, "1", "group." + kind + ".assignment.interval.ms", "2147483647");
            set(admin, Type.BROKER, "", "group." + kind + ".assignment.interval.ms", "15000");
        }
        set(admin, Type.BROKER, "1", "log.remote.copy.lag.ms", "9223372036854775807");
        set(admin, Type.BROKER, "1", "log.remote.copy.lag.ms", "1000");
        for (String topic : List.of("", "a b", "missing")) {
            set(admin, Type.TOPIC, topic, "retention.ms", "1000");
        }
        for (String interval : List.of("1", "soon", "1000")) {
            set(admin, Type.CLIENT_METRICS, "all", "interval.ms", interval);
        }
        set(admin, Type.CLIENT_METRICS, "all", "unknown", "1");
        set(admin, Type.CLIENT_METRICS, "all", "match", "everybody");

        for (String host : List.of("::ffff:127.0.0.0/104", "127.0.0.0/8", "2001:db8::/32")) {
            var topic = new ResourcePattern(ResourceType.TOPIC, "orders", PatternType.LITERAL);
            var entry = new AccessControlEntry("User:shop", host, AclOperation.READ, AclPermissionType.DENY);
            show("ACL for " + host, admin.createAcls(List.of(new AclBinding(topic, entry))).all());
        }
        for (int id : List.of(1, 9)) {
            show("unregister " + id, admin.unregisterController(id).all());
        }

        for (int partition = 0; partition < 4; partition++) {
            var replica = new TopicPartitionReplica("orders", partition, 1);
            show("directory of " + replica, admin.alterReplicaLogDirs(Map.of(replica, directory)).all());
        }
        show("create", admin.createTopics(List.of(new NewTopic("orders", 4, (short) 1))).all());
    }

    static void set(Admin admin, Type type, String resource, String name, String value) throws InterruptedException {
        var change = new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
        var result = admin.incrementalAlterConfigs(Map.of(new ConfigResource(type, resource), List.of(change)));
        show(type + " '" + resource + "' " + name + "=" + value, result.all());
    }

    static void show(String request, KafkaFuture<?> outcome) throws InterruptedException {
        try {
            outcome.get();
            System.out.println(request + ": done");
        } catch (ExecutionException failure) {
            System.out.println(request + ": " + failure.getCause().getClass().getSimpleName());
        }
    }
}
