// Sets a key, and reads that change from a topic. First:
//     gomsgctl cdc create --match 'user:*' --topic users
import com.google.gson.JsonParser;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import redis.clients.jedis.RedisClient;

void main() throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", "127.0.0.1:9092",
        "group.id", "search", "auto.offset.reset", "earliest", "max.poll.records", 1);
    try (var client = RedisClient.create("redis://127.0.0.1:6379");
         var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
        client.set("user:1", "Ada");

        consumer.subscribe(List.of("users"));
        for (var change : consumer.poll(Duration.ofMinutes(1))) {
            var after = JsonParser.parseString(change.value()).getAsJsonObject().getAsJsonObject("after");
            IO.println(after.get("key").getAsString() + " is now " + after.get("value").getAsString());
        }
    } // closing commits: the group goes on after this change
}
