import java.util.List;
import org.opensearch.common.settings.Settings;
import org.opensearch.env.Environment;
import org.opensearch.node.Node;
import org.opensearch.transport.Netty4Plugin;

/** One OpenSearch node from Maven's jars, which come without a start script. Takes its HTTP port. */
public class SearchNode extends Node {
    SearchNode(Settings settings) {
        super(new Environment(settings, null), List.of(Netty4Plugin.class), true);
    }

    public static void main(String[] arguments) throws Exception {
        Settings settings = Settings.builder()
            .put("path.home", ".")
            .put("node.name", "search")
            .put("network.host", "127.0.0.1")
            .put("http.port", arguments[0])
            .put("transport.port", 0)
            .put("discovery.type", "single-node")
            .put("cluster.routing.allocation.disk.threshold_enabled", false)
            .build();
        new SearchNode(settings).start();
        Thread.currentThread().join();
    }
}
