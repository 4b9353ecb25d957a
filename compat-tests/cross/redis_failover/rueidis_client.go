// rueidis' cluster client with default options (see run).
package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/redis/rueidis"
)

func main() {
	ctx := context.Background()
	r, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: addresses})
	if err != nil {
		panic(err)
	}
	key := func(n int) string { return fmt.Sprintf("{%s}:%s:%d", lanes[n%len(lanes)], name, n) }
	steady(func(n int) error {
		return r.Do(ctx, r.B().Set().Key(key(n)).Value(strconv.Itoa(n)).Build()).Error()
	}, func(count int, found func(int)) error {
		for n := 0; n < count; n++ {
			v, err := r.Do(ctx, r.B().Get().Key(key(n)).Build()).ToString()
			if err != nil && !rueidis.IsRedisNil(err) {
				return err
			}
			if v == strconv.Itoa(n) {
				found(n)
			}
		}
		return nil
	})
}
