// Learns from a durable queue that a key has expired. First:
//     gomsgctl cdc create --match 'session:*' --exchange sessions
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.params.SetParams;

void main() throws Exception {
    var factory = new ConnectionFactory();
    factory.setUri("amqp://guest:guest@127.0.0.1:5672");
    try (var client = RedisClient.create("redis://127.0.0.1:6379");
         var connection = factory.newConnection(); var channel = connection.createChannel()) {
        channel.queueDeclare("logouts", true, false, false, null); // it keeps events while nobody listens
        channel.queueBind("logouts", "sessions", "expired.session.*");

        client.set("session:42", "Ada", SetParams.setParams().px(100));

        var event = new CompletableFuture<Delivery>();
        channel.basicConsume("logouts", (_, delivery) -> event.complete(delivery), _ -> {});
        IO.println(event.get().getEnvelope().getRoutingKey());
        channel.basicAck(event.get().getEnvelope().getDeliveryTag(), false);
    }
}
