// Sets a key and publishes a message, both or neither; then takes the message from its queue.
package main

import (
	"context"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/redis/go-redis/v9"
)

func main() {
	connection := must(amqp.Dial("amqp://guest:guest@127.0.0.1:5672"))
	defer connection.Close()
	channel := must(connection.Channel())
	must(channel.QueueDeclare("mail", true, false, false, false, nil))

	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379"})
	defer client.Close()
	transaction := client.TxPipeline()
	transaction.Set(ctx, "order:1", "paid", 0)
	transaction.Do(ctx, "GOMSG", "PUBLISH", "", "mail", "order 1 is paid")
	must(transaction.Exec(ctx))

	delivery := <-must(channel.Consume("mail", "", false, false, false, false, nil))
	fmt.Println(string(delivery.Body))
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
