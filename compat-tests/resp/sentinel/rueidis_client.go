// rueidis through Sentinel, with default options: writes two keys per number with MSET, MULTI or a script.
package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/rueidis"
)

func main() {
	ctx := context.Background()
	db, err := strconv.Atoi(lanes[0])
	if err != nil {
		panic(err)
	}
	client, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: addresses, SelectDB: db, Sentinel: rueidis.SentinelOption{MasterSet: name}})
	if err != nil {
		panic(err)
	}
	build := client.B()
	script := rueidis.NewLuaScript("redis.call('SET', KEYS[1], ARGV[1]); return redis.call('SET', KEYS[2], ARGV[1])")
	steady(func(n int) error {
		time.Sleep(50 * time.Millisecond)
		a, b, value := fmt.Sprint("a:", n), fmt.Sprint("b:", n), strconv.Itoa(n)
		switch n % 3 {
		case 0:
			return client.Do(ctx, build.Mset().KeyValue().KeyValue(a, value).KeyValue(b, value).Build()).Error()
		case 1:
			return client.DoMulti(ctx, build.Multi().Build(), build.Set().Key(a).Value(value).Build(),
				build.Set().Key(b).Value(value).Build(), build.Exec().Build())[3].Error()
		default:
			return script.Exec(ctx, client, []string{a, b}, []string{value}).Error()
		}
	}, func(count int, found func(int)) error {
		for n := 0; n < count; n++ {
			value := strconv.Itoa(n)
			values, err := client.Do(ctx, build.Mget().Key("a:"+value, "b:"+value).Build()).AsStrSlice()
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
