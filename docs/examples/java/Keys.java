// Sets a key that expires in a minute, and reads it.
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.params.SetParams;

void main() {
    try (var client = RedisClient.create("redis://127.0.0.1:6379")) {
        client.set("greeting", "hello from Java", SetParams.setParams().ex(60));
        IO.println(client.get("greeting"));
    }
}
