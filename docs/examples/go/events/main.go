// Learns from a durable queue that a key has expired. First:
//
//	gomsgctl cdc create --match 'session:*' --exchange sessions
package main

import (
	"context"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/redis/go-redis/v9"
)

func main() {
	connection := must(amqp.Dial("amqp://guest:guest@127.0.0.1:5672"))
	defer connection.Close()
	channel := must(connection.Channel())
	must(channel.QueueDeclare("logouts", true, false, false, false, nil)) // it keeps events while nobody listens
	check(channel.QueueBind("logouts", "expired.session.*", "sessions", false, nil))

	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379"})
	defer client.Close()
	check(client.Set(context.Background(), "session:42", "Ada", 100*time.Millisecond).Err())

	delivery := <-must(channel.Consume("logouts", "", false, false, false, false, nil))
	fmt.Println(delivery.RoutingKey)
	check(delivery.Ack(false))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
