// The Go side of the protocol that `run` describes.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"
)

var (
	addresses = strings.Split(os.Args[1], ",")
	policy    = os.Args[2]
)

func received(message string) { fmt.Println("message", message) }

func serve(do func(ctx context.Context, name, a, b string) (string, error)) {
	fmt.Println("ok")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := append(strings.Fields(lines.Text()), "", "")
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		if result, err := do(ctx, words[0], words[1], words[2]); err != nil {
			fmt.Println("error", strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("ok", result)
		}
		cancel()
	}
}
