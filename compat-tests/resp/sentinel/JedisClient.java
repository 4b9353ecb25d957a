// Jedis through Sentinel: writes two keys per number with MSET, MULTI or a script.
import java.util.Arrays;
import java.util.List;
import java.util.function.LongConsumer;
import java.util.stream.Collectors;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;

public class JedisClient extends Steady {
    static final String SCRIPT = "redis.call('SET', KEYS[1], ARGV[1]); return redis.call('SET', KEYS[2], ARGV[1])";
    private final RedisSentinelClient client;

    JedisClient(String[] args) {
        super(args);
        client = RedisSentinelClient.builder()
            .masterName(name)
            .sentinels(Arrays.stream(addresses).map(HostAndPort::from).collect(Collectors.toSet()))
            .clientConfig(DefaultJedisClientConfig.builder().database(Integer.parseInt(lanes[0])).build())
            .build();
    }

    @Override
    void write(long n) throws Exception {
        Thread.sleep(50);
        String a = "a:" + n, b = "b:" + n, value = String.valueOf(n);
        if (n % 3 == 0) {
            client.mset(a, value, b, value);
        } else if (n % 3 == 1) {
            try (var multi = client.multi()) {
                multi.set(a, value);
                multi.set(b, value);
                List<Object> replies = multi.exec();
                if (!List.of("OK", "OK").equals(replies))
                    throw new IllegalStateException("EXEC: " + replies);
            }
        } else {
            client.eval(SCRIPT, 2, a, b, value);
        }
    }

    @Override
    void read(long count, LongConsumer found) {
        for (long n = 0; n < count; n++)
            if (List.of("" + n, "" + n).equals(client.mget("a:" + n, "b:" + n)))
                found.accept(n);
    }

    public static void main(String[] args) throws Exception {
        new JedisClient(args).run();
    }
}
