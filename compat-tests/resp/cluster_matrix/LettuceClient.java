// Lettuce's cluster client (see run), with a periodic topology refresh, a command timeout and a filter for failed nodes.
// Without the filter, it sends SCAN, KEYS, SCRIPT LOAD and FLUSHALL to a dead master that has no slots.
import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScanIterator;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.models.partitions.RedisClusterNode;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import java.time.Duration;
import java.util.Arrays;

public class LettuceClient {
    public static void main(String[] args) throws Exception {
        var client = RedisClusterClient.create(
            Arrays.stream(args[0].split(",")).map(a -> RedisURI.create("redis://" + a + "?timeout=2s")).toList());
        var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(1)).build();
        client.setOptions(ClusterClientOptions.builder().topologyRefreshOptions(refresh)
            .nodeFilter(node -> !node.is(RedisClusterNode.NodeFlag.FAIL)).build());
        var connection = client.connect();
        connection.setReadFrom((ReadFrom) ReadFrom.class.getField(args[1]).get(null));
        var r = connection.sync();
        var pubsub = client.connectPubSub();
        pubsub.addListener(new RedisPubSubAdapter<>() {
            @Override
            public void message(String channel, String message) {
                Driver.received(message);
            }
        });
        Driver.serve((name, a, b) -> switch (name) {
            case "set" -> r.set(a, b);
            case "get" -> r.get(a);
            case "scan" -> ScanIterator.scan(r).stream().toList();
            case "keys" -> r.keys("*");
            case "flush" -> r.flushall();
            case "load" -> r.scriptLoad(a);
            case "evalsha" -> r.<String>evalsha(a, ScriptOutputType.VALUE, b);
            case "subscribe" -> {
                pubsub.sync().subscribe(a);
                yield null;
            }
            case "publish" -> r.publish(a, b);
            default -> throw new IllegalArgumentException(name);
        });
    }
}
