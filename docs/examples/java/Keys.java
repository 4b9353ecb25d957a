// Sets a key that expires in a minute, and reads it.
import redis.clients.jedis.JedisPooled;

public class Keys {
    public static void main(String[] args) {
        try (var client = new JedisPooled("redis://127.0.0.1:6379")) {
            client.setex("greeting", 60, "hello from Java");
            System.out.println(client.get("greeting"));
        }
    }
}
