// Redisson's cluster client with default options (see run).
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

public class RedissonKeys extends Keys {
    final RedissonClient client;

    RedissonKeys(String[] args) {
        super(args);
        Config config = new Config();
        for (String address : addresses)
            config.useClusterServers().addNodeAddress("redis://" + address);
        client = Redisson.create(config);
    }

    @Override
    void set(String key, String value) {
        client.getBucket(key).set(value);
    }

    @Override
    String get(String key) {
        return client.<String>getBucket(key).get();
    }

    public static void main(String[] args) throws Exception {
        new RedissonKeys(args).run();
    }
}
