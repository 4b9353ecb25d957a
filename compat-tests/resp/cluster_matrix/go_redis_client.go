// go-redis' cluster client (see run). The application sends SCAN, KEYS and FLUSHALL to each master.
package main

import (
	"context"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

func main() {
	r := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses, ReadOnly: policy == "ReadOnly",
		RouteByLatency: policy == "RouteByLatency", RouteRandomly: policy == "RouteRandomly"})
	onMaster := func(ctx context.Context, node *redis.Client, name string) (keys []string, err error) {
		switch name {
		case "keys":
			return node.Keys(ctx, "*").Result()
		case "flush":
			return nil, node.FlushAll(ctx).Err()
		}
		scan := node.Scan(ctx, 0, "", 0).Iterator()
		for scan.Next(ctx) {
			keys = append(keys, scan.Val())
		}
		return keys, scan.Err()
	}
	serve(func(ctx context.Context, name, a, b string) (string, error) {
		switch name {
		case "set":
			return r.Set(ctx, a, b, 0).Result()
		case "get":
			if value, err := r.Get(ctx, a).Result(); err != redis.Nil {
				return value, err
			}
			return "", nil
		case "load":
			return r.ScriptLoad(ctx, a).Result()
		case "evalsha":
			return r.EvalSha(ctx, a, []string{b}).Text()
		case "subscribe":
			go func() {
				for message := range r.Subscribe(context.Background(), a).Channel() {
					received(message.Payload)
				}
			}()
			return "", nil
		case "publish":
			return "", r.Publish(ctx, a, b).Err()
		}
		var lock sync.Mutex
		var found []string
		err := r.ForEachMaster(ctx, func(ctx context.Context, node *redis.Client) error {
			keys, err := onMaster(ctx, node, name)
			lock.Lock()
			defer lock.Unlock()
			found = append(found, keys...)
			return err
		})
		lock.Lock()
		defer lock.Unlock()
		return strings.Join(found, " "), err
	})
}
