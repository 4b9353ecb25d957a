// Redisson's cluster client (see run). It has no KEYS: both listings use SCAN.
import java.util.List;
import org.redisson.Redisson;
import org.redisson.api.RScript;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import org.redisson.config.ReadMode;

public class RedissonApp {
    public static void main(String[] args) {
        var config = new Config().setCodec(StringCodec.INSTANCE);
        var servers = config.useClusterServers().setReadMode(ReadMode.valueOf(args[1]));
        if (servers.getReadMode().isAvailabilityZoneAware())
            servers.setClientAvailabilityZone("zone"); // no node is in it
        for (String address : args[0].split(","))
            servers.addNodeAddress("redis://" + address);
        var r = Redisson.create(config);
        Driver.serve((name, a, b) -> switch (name) {
            case "set" -> {
                r.getBucket(a).set(b);
                yield null;
            }
            case "get" -> r.getBucket(a).get();
            case "scan", "keys" -> r.getKeys().getKeys();
            case "flush" -> {
                r.getKeys().flushall();
                yield null;
            }
            case "load" -> r.getScript().scriptLoad(a);
            case "evalsha" -> r.getScript().evalSha(b, RScript.Mode.READ_WRITE, a, RScript.ReturnType.VALUE, List.of(b));
            case "subscribe" -> r.getTopic(a).addListener(String.class, (channel, text) -> Driver.received(text));
            case "publish" -> r.getTopic(a).publish(b);
            default -> throw new IllegalArgumentException(name);
        });
    }
}
