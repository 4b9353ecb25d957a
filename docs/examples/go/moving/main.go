// Takes over the keys of a running Redis on port 6380, with a cut-over that a program decides.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/redis/go-redis/v9"
)

func main() {
	const old = "127.0.0.1:6380"
	ctx := context.Background()
	move := exec.Command("gomsgctl", "--json", "import", "redis", old)
	said, printed := bufio.NewScanner(must(move.StderrPipe())), json.NewDecoder(must(move.StdoutPipe()))
	check(move.Start())
	for said.Scan() && !strings.Contains(said.Text(), "from now on") { // until it has the keys, and follows
	}
	check(redis.NewClient(&redis.Options{Addr: old}).Set(ctx, "user:2", "Grace", 0).Err()) // the last write there

	check(move.Process.Signal(os.Interrupt))
	var table []struct{ There int }
	check(printed.Decode(&table))
	check(move.Wait()) // both sides are equal
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379"})
	fmt.Println(table[len(table)-1].There, "keys, and", must(client.Get(ctx, "user:2").Result()))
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
