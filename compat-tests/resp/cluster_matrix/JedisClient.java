// Jedis' cluster client (see run). Jedis has no read policy, but a method that sends one command to a replica.
import java.util.ArrayList;
import java.util.Arrays;
import java.util.stream.Collectors;
import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.CommandObject;
import redis.clients.jedis.BuilderFactory;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.Protocol;
import redis.clients.jedis.RedisClusterClient;

public class JedisClient {
    public static void main(String[] args) {
        boolean replicas = args[1].equals("executeCommandToReplica");
        var config = DefaultJedisClientConfig.builder();
        if (replicas)
            config.readOnlyForRedisClusterReplicas();
        var seeds = Arrays.stream(args[0].split(",")).map(HostAndPort::from).collect(Collectors.toSet());
        RedisClusterClient r = RedisClusterClient.builder().nodes(seeds).clientConfig(config.build()).build();
        Driver.serve((name, a, b) -> switch (name) {
            case "set" -> r.set(a, b);
            case "get" -> !replicas ? r.get(a) : r.executeCommandToReplica(
                new CommandObject<>(new CommandArguments(Protocol.Command.GET).key(a), BuilderFactory.STRING));
            case "scan" -> r.scanIteration(10, "*").collect(new ArrayList<>());
            case "keys" -> r.keys("*");
            case "flush" -> r.flushAll();
            case "load" -> r.scriptLoad(a);
            case "evalsha" -> r.evalsha(a, 1, b);
            case "subscribe" -> Thread.ofPlatform().start(() -> r.subscribe(new JedisPubSub() {
                @Override
                public void onMessage(String channel, String message) {
                    Driver.received(message);
                }
            }, a));
            case "publish" -> r.publish(a, b);
            default -> throw new IllegalArgumentException(name);
        });
    }
}
