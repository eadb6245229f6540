// Tries each way to create, change and delete a topic with Kafka's admin client, under the rules of test_rules.py.

import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.admin.AlterConfigOp.OpType;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.PolicyViolationException;

public class Rules {
    static final Map<String, String> SHORT = Map.of("retention.ms", "60000");
    static Admin admin;

    public static void main(String[] arguments) throws Exception {
        try (Admin client = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            admin = client;
            creation();
            changes();
            olderTopic();
        }
    }

    static void creation() throws Exception {
        NewTopic defaults = new NewTopic("shop.new", Optional.empty(), Optional.empty());
        refused("not 604800000 (the cluster's default)", create(defaults));
        CreateTopicsOptions trial = new CreateTopicsOptions().validateOnly(true);
        refused("replication-factor must be at least 2, not 1", admin.createTopics(List.of(defaults), trial).all());
        refused("replication-factor", create(new NewTopic("shop.new", Map.of(0, List.of(1))).configs(SHORT)));
        refused("partitions must be at most 4, not 5", create(new NewTopic("shop.new", 5, (short) 2).configs(SHORT)));
        for (String name : List.of("other", "__mine", "_schemas", "mm2-offsets.mine.internal")) {
            refused("name must match", create(new NewTopic(name, 1, (short) 2).configs(SHORT)));
        }
    }

    static void changes() throws Exception {
        String topic = "shop.new";
        Uuid id = admin.createTopics(List.of(new NewTopic(topic, 1, (short) 2).configs(SHORT))).topicId(topic).get();
        refused("partitions", admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(5))).all());
        admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(4))).all().get();

        refused("not unlimited", alter(topic, OpType.SET, "retention.ms", "-1"));
        refused("not 604800000", alter(topic, OpType.DELETE, "retention.ms", null));
        refused("not delete,compact", alter(topic, OpType.APPEND, "cleanup.policy", "compact"));
        refused("not empty", alter(topic, OpType.SUBTRACT, "cleanup.policy", "delete"));
        refused("replication-factor", move(topic, 1));

        refused("protects", admin.deleteTopics(List.of(topic)).all());
        refused("protects", admin.deleteTopics(TopicCollection.ofTopicIds(List.of(id))).all());
    }

    static void olderTopic() throws Exception {
        alter("old", OpType.SET, "leader.replication.throttled.replicas", "*").get();
        move("old", 2).get();
        move("old", 1).get();
        alter("old", OpType.SET, "retention.ms", "172800000").get();
        refused("retention.ms", alter("old", OpType.SET, "retention.ms", "172800001"));
    }

    static KafkaFuture<Void> create(NewTopic topic) {
        return admin.createTopics(List.of(topic)).all();
    }

    static KafkaFuture<Void> alter(String topic, OpType operation, String name, String value) {
        ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        AlterConfigOp change = new AlterConfigOp(new ConfigEntry(name, value), operation);
        return admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all();
    }

    static KafkaFuture<Void> move(String topic, int broker) {
        var target = Optional.of(new NewPartitionReassignment(List.of(broker)));
        return admin.alterPartitionReassignments(Map.of(new TopicPartition(topic, 0), target)).all();
    }

    static void refused(String words, KafkaFuture<Void> outcome) throws Exception {
        try {
            outcome.get();
        } catch (ExecutionException error) {
            boolean namesCause = error.getMessage().contains("rule 'all'") && error.getMessage().contains(words);
            if (error.getCause() instanceof PolicyViolationException && namesCause) {
                return;
            }
            throw new AssertionError("expected a violation with: " + words, error);
        }
        throw new AssertionError("accepted, in spite of: " + words);
    }
}
