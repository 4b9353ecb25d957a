package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Under the name franz848 its group has the protocol of KIP-848.
func tryFranz(nodes []string, name string) {
	ctx, in, out, kind := context.Background(), name+"-in", name+"-out", "classic"
	client := must(kgo.NewClient(kgo.SeedBrokers(nodes...)))
	admin := kadm.NewClient(client)
	check(must(admin.CreateTopics(ctx, partitions, -1, nil, in, out)).Error())
	for i := range count {
		check(client.ProduceSync(ctx, &kgo.Record{Topic: in, Key: fmt.Append(nil, i), Value: fmt.Append(nil, i)}).FirstErr())
	}

	options := []kgo.Opt{kgo.SeedBrokers(nodes...), kgo.TransactionalID(name), kgo.ConsumerGroup(name),
		kgo.ConsumeTopics(in), kgo.FetchIsolationLevel(kgo.ReadCommitted())}
	if name == "franz848" {
		options, kind = append(options, kgo.ServerSideBalancer()), "consumer"
	}
	session := must(kgo.NewGroupTransactSession(options...))
	defer session.Close()
	for _, commit := range []bool{false, true} { // an abort takes the consumer back
		check(session.Begin())
		for n := 0; n < count; {
			fetches := session.PollFetches(ctx)
			check(fetches.Err())
			for _, r := range fetches.Records() {
				check(session.ProduceSync(ctx, &kgo.Record{Topic: out, Key: r.Key, Value: fmt.Appendf(nil, "%t-%s", commit, r.Value)}).FirstErr())
				n++
			}
		}
		expect(must(session.End(ctx, kgo.TransactionEndTry(commit))) == commit, "the transaction's end")
	}

	expect(len(must(admin.ListTopics(ctx, out))[out].Partitions) == partitions, "topics")
	expect(must(admin.ListGroupsByType(ctx, []string{kind}))[name].State == "Stable", "groups")
	expect(must(admin.DescribeTransactions(ctx, name))[name].State == "CompleteCommit", "transactions")
	expect(len(must(admin.DescribeTopicConfigs(ctx, in))[0].Configs) > 20, "settings")
	sum := int64(0)
	must(admin.FetchOffsets(ctx, name)).Each(func(o kadm.OffsetResponse) { sum += o.At })
	expect(sum == count, "offsets")
}
