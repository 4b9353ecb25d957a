// Puts a job into a durable queue, takes it out and acknowledges it.
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.MessageProperties;

void main() throws Exception {
    var factory = new ConnectionFactory();
    factory.setUri("amqp://guest:guest@127.0.0.1:5672");
    try (var connection = factory.newConnection(); var channel = connection.createChannel()) {
        channel.queueDeclare("work", true, false, false, null);
        channel.confirmSelect();
        channel.basicPublish("", "work", MessageProperties.PERSISTENT_BASIC, "job from Java".getBytes());
        channel.waitForConfirmsOrDie(); // the job is safe
        var job = channel.basicGet("work", false);
        IO.println(new String(job.getBody()));
        channel.basicAck(job.getEnvelope().getDeliveryTag(), false);
    }
}
