package main

import (
	"context"
	"fmt"

	"github.com/IBM/sarama"
)

type collector chan *sarama.ConsumerMessage

func (collector) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (collector) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c collector) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		c <- m
	}
	return nil
}

func saramaConfig(transactionalID string) *sarama.Config {
	c := sarama.NewConfig()
	c.Version = sarama.MaxVersion
	c.Net.MaxOpenRequests = 1
	c.Producer.Idempotent, c.Producer.RequiredAcks, c.Producer.Return.Successes = true, sarama.WaitForAll, true
	c.Producer.Transaction.ID = transactionalID
	c.Consumer.Offsets.Initial, c.Consumer.IsolationLevel = sarama.OffsetOldest, sarama.ReadCommitted
	return c
}

func trySarama(nodes []string, name string) {
	in, out := name+"-in", name+"-out"
	admin := must(sarama.NewClusterAdmin(nodes, saramaConfig("")))
	for _, topic := range []string{in, out} {
		check(admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: partitions, ReplicationFactor: 3}, false))
	}
	send := func(p sarama.SyncProducer, topic, value string) {
		_, _, err := p.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
		check(err)
	}
	producer := must(sarama.NewSyncProducer(nodes, saramaConfig("")))
	for i := range count {
		send(producer, in, fmt.Sprint(i))
	}

	group, read := must(sarama.NewConsumerGroup(nodes, name, saramaConfig(""))), make(collector)
	go func() { check(group.Consume(context.Background(), []string{in}, read)) }()
	var messages []*sarama.ConsumerMessage
	for range count {
		messages = append(messages, <-read)
	}
	copier := must(sarama.NewSyncProducer(nodes, saramaConfig(name)))
	for _, commit := range []bool{false, true} {
		check(copier.BeginTxn())
		for _, m := range messages {
			send(copier, out, fmt.Sprintf("%t-%s", commit, m.Value))
			check(copier.AddMessageToTxn(m, name, nil))
		}
		if commit {
			check(copier.CommitTxn())
		} else {
			check(copier.AbortTxn())
		}
	}

	expect(must(admin.ListTopics())[out].NumPartitions == partitions, "topics")
	expect(must(admin.ListConsumerGroups())[name] == "consumer", "groups")
	expect(len(must(admin.DescribeConsumerGroups([]string{name}))[0].Members) == 1, "members")
	sum := int64(0)
	for _, block := range must(admin.ListConsumerGroupOffsets(name, nil)).Blocks[in] {
		sum += block.Offset
	}
	expect(sum == count, "offsets")
}
