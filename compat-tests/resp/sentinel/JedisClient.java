// Jedis through Sentinel: writes two keys per number with MSET, MULTI or a script.
import java.util.LinkedHashSet;
import java.util.List;
import java.util.function.LongConsumer;
import org.apache.commons.pool2.impl.GenericObjectPoolConfig;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.JedisSentinelPool;
import redis.clients.jedis.Protocol;
import redis.clients.jedis.Transaction;

public class JedisClient extends Steady {
    static final String SCRIPT = "redis.call('SET', KEYS[1], ARGV[1]); return redis.call('SET', KEYS[2], ARGV[1])";
    private final JedisSentinelPool pool;

    JedisClient(String[] args) {
        super(args);
        pool = new JedisSentinelPool(name, new LinkedHashSet<String>(List.of(addresses)),
            new GenericObjectPoolConfig<Jedis>(), Protocol.DEFAULT_TIMEOUT, (String)null, Integer.parseInt(lanes[0]));
    }

    @Override
    void write(long n) throws Exception {
        Thread.sleep(50);
        String a = "a:" + n, b = "b:" + n, value = String.valueOf(n);
        try (Jedis client = pool.getResource()) {
            if (n % 3 == 0) {
                client.mset(a, value, b, value);
            } else if (n % 3 == 1) {
                Transaction multi = client.multi();
                multi.set(a, value);
                multi.set(b, value);
                List<Object> replies = multi.exec();
                if (!List.of("OK", "OK").equals(replies))
                    throw new IllegalStateException("EXEC: " + replies);
            } else {
                client.eval(SCRIPT, 2, a, b, value);
            }
        }
    }

    @Override
    void read(long count, LongConsumer found) {
        try (Jedis client = pool.getResource()) {
            for (long n = 0; n < count; n++)
                if (List.of("" + n, "" + n).equals(client.mget("a:" + n, "b:" + n)))
                    found.accept(n);
        }
    }

    public static void main(String[] args) throws Exception {
        new JedisClient(args).run();
    }
}
