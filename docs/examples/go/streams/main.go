// Appends an event to a topic, and reads the next one as a member of a group.
package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx := context.Background()
	client, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:9092"), kgo.AllowAutoTopicCreation(),
		kgo.DefaultProduceTopic("events"), kgo.ConsumeTopics("events"), kgo.ConsumerGroup("readers"))
	check(err)
	defer client.Close()
	check(client.ProduceSync(ctx, kgo.KeyStringRecord("greeting", "event from Go")).FirstErr())
	fetched := client.PollRecords(ctx, 1)
	check(fetched.Err())
	fmt.Println(string(fetched.Records()[0].Value))
	check(client.CommitUncommittedOffsets(ctx)) // the group goes on after this event
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
