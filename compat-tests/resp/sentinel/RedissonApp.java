// Redisson through Sentinel, with default options: writes two keys per number with MSET, MULTI or a script, and
// reads them back from the replicas.
import java.util.List;
import java.util.Map;
import java.util.function.LongConsumer;
import org.redisson.Redisson;
import org.redisson.api.BatchOptions;
import org.redisson.api.RBatch;
import org.redisson.api.RScript;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

public class RedissonApp extends Steady {
    static final String SCRIPT = "redis.call('SET', KEYS[1], ARGV[1]); return redis.call('SET', KEYS[2], ARGV[1])";
    private final RedissonClient client;

    RedissonApp(String[] args) {
        super(args);
        Config config = new Config().setCodec(StringCodec.INSTANCE);
        config.useSentinelServers().setMasterName(name).setDatabase(Integer.parseInt(lanes[0]));
        for (String address : addresses)
            config.useSentinelServers().addSentinelAddress("redis://" + address);
        client = Redisson.create(config);
    }

    @Override
    void write(long n) throws Exception {
        Thread.sleep(50);
        String a = "a:" + n, b = "b:" + n, value = String.valueOf(n);
        if (n % 3 == 0) {
            client.getBuckets().set(Map.of(a, value, b, value));
        } else if (n % 3 == 1) {
            RBatch batch = client.createBatch(
                BatchOptions.defaults().executionMode(BatchOptions.ExecutionMode.IN_MEMORY_ATOMIC));
            batch.getBucket(a).setAsync(value);
            batch.getBucket(b).setAsync(value);
            batch.execute();
        } else {
            client.getScript().eval(RScript.Mode.READ_WRITE, SCRIPT, RScript.ReturnType.VALUE, List.of(a, b), value);
        }
    }

    @Override
    void read(long count, LongConsumer found) {
        for (long n = 0; n < count; n++)
            if (Map.of("a:" + n, "" + n, "b:" + n, "" + n).equals(client.getBuckets().get("a:" + n, "b:" + n)))
                found.accept(n);
    }

    public static void main(String[] args) throws Exception {
        new RedissonApp(args).run();
    }
}
