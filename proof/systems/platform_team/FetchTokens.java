import java.io.FileReader;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;

/** Logs in with Kafka's admin client, once for each file of settings. */
public class FetchTokens {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            Properties settings = new Properties();
            try (FileReader reader = new FileReader(file)) {
                settings.load(reader);
            }
            try (Admin admin = Admin.create(settings)) {
                admin.listTopics().names().get();
            }
        }
    }
}
