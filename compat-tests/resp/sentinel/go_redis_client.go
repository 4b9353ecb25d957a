// go-redis through Sentinel: writes two keys per number with MSET, MULTI or a script.
package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	ctx := context.Background()
	db, err := strconv.Atoi(lanes[0])
	if err != nil {
		panic(err)
	}
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: name, SentinelAddrs: addresses, DB: db})
	script := redis.NewScript("redis.call('SET', KEYS[1], ARGV[1]); return redis.call('SET', KEYS[2], ARGV[1])")
	steady(func(n int) error {
		time.Sleep(50 * time.Millisecond)
		a, b := fmt.Sprint("a:", n), fmt.Sprint("b:", n)
		switch n % 3 {
		case 0:
			return client.MSet(ctx, a, n, b, n).Err()
		case 1:
			multi := client.TxPipeline()
			multi.Set(ctx, a, n, 0)
			multi.Set(ctx, b, n, 0)
			_, err := multi.Exec(ctx)
			return err
		default:
			return script.Run(ctx, client, []string{a, b}, n).Err()
		}
	}, func(count int, found func(int)) error {
		for n := 0; n < count; n++ {
			value := strconv.Itoa(n)
			values, err := client.MGet(ctx, "a:"+value, "b:"+value).Result()
			if err != nil {
				return err
			}
			if values[0] == value && values[1] == value {
				found(n)
			}
		}
		return nil
	})
}
