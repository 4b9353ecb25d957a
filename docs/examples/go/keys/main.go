// Sets a key that expires in a minute, and reads it.
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379"})
	defer client.Close()
	check(client.Set(ctx, "greeting", "hello from Go", time.Minute).Err())
	greeting, err := client.Get(ctx, "greeting").Result()
	check(err)
	fmt.Println(greeting)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
