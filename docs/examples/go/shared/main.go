// Appends to one stream with three clients, and reads it as a Redis stream. First:
//
//	gomsgctl topic create orders --redis-stream
package main

import (
	"context"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/redis/go-redis/v9"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379"})
	defer client.Close()
	check(client.XAdd(ctx, &redis.XAddArgs{Stream: "orders", Values: []string{"value", "by XADD"}}).Err())

	producer := must(kgo.NewClient(kgo.SeedBrokers("127.0.0.1:9092"), kgo.DefaultProduceTopic("orders")))
	defer producer.Close()
	check(producer.ProduceSync(ctx, kgo.StringRecord("by Produce")).FirstErr())

	connection := must(amqp.Dial("amqp://guest:guest@127.0.0.1:5672"))
	defer connection.Close()
	channel := must(connection.Channel())
	must(channel.QueueDeclare("orders", true, false, false, false, amqp.Table{"x-queue-type": "stream"}))
	check(channel.Confirm(false))
	order := amqp.Publishing{Body: []byte("by basic.publish")}
	if !must(channel.PublishWithDeferredConfirm("", "orders", false, false, order)).Wait() {
		panic("the order was refused")
	}

	for _, entry := range must(client.XRange(ctx, "orders", "-", "+").Result()) {
		fmt.Println(entry.Values["value"])
	}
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
