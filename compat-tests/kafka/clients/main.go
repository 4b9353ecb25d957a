// The Go clients of `run`, which says what each does. Arguments: the nodes, and the client's name.
package main

import (
	"os"
	"strings"
)

const count, partitions = 100, 3

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect(holds bool, what string) {
	if !holds {
		panic(what)
	}
}

func main() {
	nodes, name := strings.Split(os.Args[1], ","), os.Args[2]
	if name == "sarama" {
		trySarama(nodes, name)
	} else {
		tryFranz(nodes, name)
	}
}
