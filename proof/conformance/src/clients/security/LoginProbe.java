// Kafka's Java client, taking the orders that probe.rs describes.

import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class LoginProbe {
    private static final String SECURITY = "org.apache.kafka.common.security.";
    private static Map<String, Object> settings;
    private static KafkaProducer<String, String> producer;

    public static void main(String[] args) {
        for (Scanner orders = new Scanner(System.in); orders.hasNextLine(); ) {
            String[] words = orders.nextLine().split(" ");
            try {
                switch (words[0]) {
                    case "open" -> open(words[1], words[2], words[3], words[4]);
                    case "produce" -> producer.send(new ProducerRecord<>("t", "hello")).get(60, TimeUnit.SECONDS);
                    default -> consume();
                }
                System.out.println("ok");
            } catch (Exception error) {
                System.out.println((error + ", caused by " + error.getCause()).replace('\n', ' '));
            }
        }
    }

    private static void open(String address, String mechanism, String user, String secret) {
        if (producer != null) {
            producer.close(Duration.ZERO);
        }
        settings = new HashMap<>(Map.of(
                "bootstrap.servers", address, "security.protocol", "SASL_SSL", "sasl.mechanism", mechanism,
                "ssl.truststore.type", "PEM", "ssl.truststore.location", "ca.pem", "enable.idempotence", false,
                "group.id", "g", "auto.offset.reset", "earliest", "enable.auto.commit", false));
        String login = " required username=\"" + user + "\" password=\"" + secret + "\"";
        String scram = SECURITY + "scram.ScramLoginModule" + login;
        settings.putAll(switch (mechanism) {
            case "SSL" -> Map.of("security.protocol", "SSL", "ssl.keystore.type", "PEM", "ssl.keystore.location", secret);
            case "PLAIN" -> Map.of("sasl.jaas.config", SECURITY + "plain.PlainLoginModule" + login + ";");
            case "OAUTHBEARER" -> bearer(Path.of(secret).toUri().toString());
            case "TOKEN" -> Map.of("sasl.mechanism", "SCRAM-SHA-256", "sasl.jaas.config", scram + " tokenauth=true;");
            default -> Map.of("sasl.jaas.config", scram + ";");
        });
        producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private static Map<String, String> bearer(String url) {
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
        return Map.of(
                "sasl.jaas.config", SECURITY + "oauthbearer.OAuthBearerLoginModule required;",
                "sasl.login.callback.handler.class", SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler",
                "sasl.oauthbearer.token.endpoint.url", url);
    }

    private static void consume() {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("t"));
            String value = consumer.poll(Duration.ofSeconds(60)).iterator().next().value();
            if (!value.equals("hello")) {
                throw new IllegalStateException("read " + value);
            }
        }
    }
}
