// Learns from a durable queue that a key has expired. First:
//     gomsgctl cdc create --match 'session:*' --exchange sessions
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import java.util.concurrent.CompletableFuture;
import redis.clients.jedis.JedisPooled;

public class Events {
    public static void main(String[] args) throws Exception {
        var factory = new ConnectionFactory();
        factory.setUri("amqp://guest:guest@127.0.0.1:5672");
        try (var client = new JedisPooled("redis://127.0.0.1:6379");
             var connection = factory.newConnection(); var channel = connection.createChannel()) {
            channel.queueDeclare("logouts", true, false, false, null); // it keeps events while nobody listens
            channel.queueBind("logouts", "sessions", "expired.session.*");

            client.psetex("session:42", 100, "Ada");

            var event = new CompletableFuture<Delivery>();
            channel.basicConsume("logouts", (tag, delivery) -> event.complete(delivery), tag -> {});
            System.out.println(event.get().getEnvelope().getRoutingKey());
            channel.basicAck(event.get().getEnvelope().getDeliveryTag(), false);
        }
    }
}
