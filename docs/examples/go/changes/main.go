// Sets a key, and reads that change from a topic. First:
//
//	gomsgctl cdc create --match 'user:*' --topic users
package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/redis/go-redis/v9"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379"})
	defer client.Close()
	check(client.Set(ctx, "user:1", "Ada", 0).Err())

	consumer := must(kgo.NewClient(kgo.SeedBrokers("127.0.0.1:9092"),
		kgo.ConsumeTopics("users"), kgo.ConsumerGroup("search")))
	defer consumer.Close()
	fetched := consumer.PollRecords(ctx, 1)
	check(fetched.Err())
	var change struct{ After struct{ Key, Value string } }
	check(json.Unmarshal(fetched.Records()[0].Value, &change))
	fmt.Println(change.After.Key, "is now", change.After.Value)
	check(consumer.CommitUncommittedOffsets(ctx)) // the group goes on after this change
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
