// Appends to one stream with three clients, and reads it as a Redis stream. First:
//     gomsgctl topic create orders --redis-stream
import com.rabbitmq.client.ConnectionFactory;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.StreamEntryID;

void main() throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", "127.0.0.1:9092");
    var factory = new ConnectionFactory();
    factory.setUri("amqp://guest:guest@127.0.0.1:5672");
    try (var client = RedisClient.create("redis://127.0.0.1:6379");
         var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
         var connection = factory.newConnection(); var channel = connection.createChannel()) {
        client.xadd("orders", StreamEntryID.NEW_ENTRY, Map.of("value", "by XADD"));

        producer.send(new ProducerRecord<>("orders", "by Produce")).get();

        channel.queueDeclare("orders", true, false, false, Map.of("x-queue-type", "stream"));
        channel.confirmSelect();
        channel.basicPublish("", "orders", null, "by basic.publish".getBytes());
        channel.waitForConfirmsOrDie();

        client.xrange("orders", "-", "+").forEach(entry -> IO.println(entry.getFields().get("value")));
    }
}
