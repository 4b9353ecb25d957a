// Sets two keys by a Kafka transaction, and reads them. First:
//
//	gomsgctl topic create prices
//	gomsgctl sink create prices
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx := context.Background()
	producer := must(kgo.NewClient(kgo.SeedBrokers("127.0.0.1:9092"),
		kgo.DefaultProduceTopic("prices"), kgo.TransactionalID("pricing")))
	defer producer.Close()
	check(producer.BeginTransaction())
	tea, cake := kgo.KeyStringRecord("{price}:tea", "3"), kgo.KeyStringRecord("{price}:cake", "4")
	check(producer.ProduceSync(ctx, tea, cake).FirstErr())
	check(producer.EndTransaction(ctx, kgo.TryCommit))

	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379"})
	defer client.Close()
	for must(client.Exists(ctx, "{price}:tea", "{price}:cake").Result()) < 2 {
		time.Sleep(10 * time.Millisecond) // the keys follow the commit
	}
	fmt.Println(must(client.MGet(ctx, "{price}:tea", "{price}:cake").Result())...)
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
