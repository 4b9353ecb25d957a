// Lettuce through Sentinel: writes two keys per number with MSET, MULTI or a script.
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.TransactionResult;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.api.sync.RedisCommands;
import java.time.Duration;
import java.util.Map;
import java.util.function.LongConsumer;

public class LettuceClient extends Steady {
    static final String SCRIPT = "redis.call('SET', KEYS[1], ARGV[1]); return redis.call('SET', KEYS[2], ARGV[1])";
    private final RedisClient client;
    private final RedisCommands<String, String> shared;

    LettuceClient(String[] args) {
        super(args);
        RedisURI uri = RedisURI.create("redis-sentinel://" + args[0] + "/" + lanes[0] + "?timeout=5s#" + name);
        uri.getSentinels().forEach(sentinel -> sentinel.setTimeout(Duration.ofSeconds(2)));
        client = RedisClient.create(uri);
        shared = client.connect().sync();
    }

    // A transaction needs a dedicated connection: an error would leave the shared one inside MULTI.
    private void transaction(String a, String b, String value) {
        try (StatefulRedisConnection<String, String> connection = client.connect()) {
            RedisCommands<String, String> multi = connection.sync();
            multi.multi();
            multi.set(a, value);
            multi.set(b, value);
            TransactionResult replies = multi.exec();
            if (replies.size() != 2 || !replies.stream().allMatch("OK"::equals))
                throw new IllegalStateException("EXEC: " + replies);
        }
    }

    @Override
    void write(long n) throws Exception {
        Thread.sleep(50);
        String a = "a:" + n, b = "b:" + n, value = String.valueOf(n);
        if (n % 3 == 0)
            shared.mset(Map.of(a, value, b, value));
        else if (n % 3 == 1)
            transaction(a, b, value);
        else
            shared.eval(SCRIPT, ScriptOutputType.STATUS, new String[] {a, b}, value);
    }

    @Override
    void read(long count, LongConsumer found) {
        for (long n = 0; n < count; n++) {
            String value = String.valueOf(n);
            if (value.equals(shared.get("a:" + n)) && value.equals(shared.get("b:" + n)))
                found.accept(n);
        }
    }

    public static void main(String[] args) throws Exception {
        new LettuceClient(args).run();
    }
}
