// Puts a job into a durable queue, takes it out and acknowledges it.
package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

func main() {
	connection := must(amqp.Dial("amqp://guest:guest@127.0.0.1:5672"))
	defer connection.Close()
	channel := must(connection.Channel())
	must(channel.QueueDeclare("work", true, false, false, false, nil))
	check(channel.Confirm(false))
	job := amqp.Publishing{Body: []byte("job from Go"), DeliveryMode: amqp.Persistent}
	if !must(channel.PublishWithDeferredConfirm("", "work", false, false, job)).Wait() {
		panic("the job was refused")
	}
	delivery := <-must(channel.Consume("work", "", false, false, false, false, nil))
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
