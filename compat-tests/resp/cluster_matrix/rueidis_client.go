// rueidis' cluster client (see run). The application sends commands without a key to each node whose ROLE is master.
package main

import (
	"context"
	"strings"
	"time"

	"github.com/redis/rueidis"
)

func onMaster(ctx context.Context, node rueidis.Client, name, script string) (found []string, err error) {
	role, err := node.Do(ctx, node.B().Role().Build()).ToArray()
	if err != nil {
		return nil, err
	}
	if text, _ := role[0].ToString(); text != "master" {
		return nil, nil
	}
	switch name {
	case "keys":
		return node.Do(ctx, node.B().Keys().Pattern("*").Build()).AsStrSlice()
	case "flush":
		return nil, node.Do(ctx, node.B().Flushall().Build()).Error()
	case "load":
		return nil, node.Do(ctx, node.B().ScriptLoad().Script(script).Build()).Error()
	}
	for page := (rueidis.ScanEntry{}); ; {
		page, err = node.Do(ctx, node.B().Scan().Cursor(page.Cursor).Build()).AsScanEntry()
		found = append(found, page.Elements...)
		if err != nil || page.Cursor == 0 {
			return found, err
		}
	}
}

func main() {
	// Without a periodic refresh, Nodes keeps a dead replica, because no command for a key fails.
	option := rueidis.ClientOption{InitAddress: addresses, ReplicaOnly: policy == "ReplicaOnly",
		ClusterOption: rueidis.ClusterOption{ShardsRefreshInterval: time.Second}}
	if policy == "SendToReplicas" || policy == "ReadNodeSelector" {
		option.SendToReplicas = func(command rueidis.Completed) bool { return command.IsReadOnly() }
	}
	if policy == "ReadNodeSelector" {
		option.ReadNodeSelector = rueidis.PreferReplicaNodeSelector()
	}
	r, err := rueidis.NewClient(option)
	if err != nil {
		panic(err)
	}
	serve(func(ctx context.Context, name, a, b string) (string, error) {
		switch name {
		case "set":
			return r.Do(ctx, r.B().Set().Key(a).Value(b).Build()).ToString()
		case "get":
			if value, err := r.Do(ctx, r.B().Get().Key(a).Build()).ToString(); !rueidis.IsRedisNil(err) {
				return value, err
			}
			return "", nil
		case "evalsha":
			return r.Do(ctx, r.B().Evalsha().Sha1(a).Numkeys(1).Key(b).Build()).ToString()
		case "subscribe":
			go r.Receive(context.Background(), r.B().Subscribe().Channel(a).Build(),
				func(message rueidis.PubSubMessage) { received(message.Message) })
			return "", nil
		case "publish":
			return "", r.Do(ctx, r.B().Publish().Channel(a).Message(b).Build()).Error()
		}
		var found []string
		for _, node := range r.Nodes() {
			keys, err := onMaster(ctx, node, name, a)
			if err != nil {
				return "", err
			}
			found = append(found, keys...)
		}
		return strings.Join(found, " "), nil
	})
}
