// app HOST PORT: applies, reads back, scrapes and destroys through the management API.
// PORT is AMQP's. $GOMSG_HTTP_PORT is the API's, $GOMSG_HTTP_LOGIN an administrator's USER:PASSWORD.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"time"

	hole "github.com/michaelklishin/rabbit-hole/v3"
)

var (
	api    *hole.Client
	failed bool
	// With characters that a path has to escape.
	vhost = fmt.Sprintf("shop/%d", os.Getpid())
	user  = fmt.Sprintf("app %d@shop", os.Getpid())
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func same(got, want any) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("got %#v, want %#v", got, want))
	}
}

func try(step func()) (wrong any) {
	defer func() { wrong = recover() }()
	step()
	return nil
}

// RabbitMQ's numbers are some seconds old.
func eventually(step func()) {
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if try(step) == nil {
			return
		}
	}
	step()
}

func check(name string, step func()) {
	if wrong := try(step); wrong != nil {
		failed = true
		fmt.Printf("not ok %s\n    %v\n", name, wrong)
	} else {
		fmt.Println("ok", name)
	}
}

// By a 404 the provider knows that something is gone.
func isGone(read func()) {
	var answer hole.ErrorResponse
	wrong := try(read)
	if err, _ := wrong.(error); !errors.As(err, &answer) || answer.StatusCode != 404 {
		panic(fmt.Sprintf("it is not gone: %v", wrong))
	}
}

func main() {
	if os.Getenv("GOMSG_HTTP_PORT") == "" {
		fmt.Println("not ok: GOMSG_HTTP_PORT has to name the port of the management API")
		os.Exit(1)
	}
	name, password, _ := strings.Cut(cmp.Or(os.Getenv("GOMSG_HTTP_LOGIN"), "guest:guest"), ":")
	api = must(hole.NewClient("http://"+os.Args[1]+":"+os.Getenv("GOMSG_HTTP_PORT"), name, password))
	all := resources()
	for _, r := range all {
		check("apply "+r.name, func() { r.put(); r.read() })
	}
	check("a scrape", scrape)
	check("every list", lists)
	check("a second plan changes nothing", func() {
		for _, r := range all {
			r.read()
		}
	})
	check("a second apply changes nothing", func() {
		for _, r := range all {
			r.put()
			r.read()
		}
	})
	for i := len(all) - 1; i >= 0; i-- {
		check("destroy "+all[i].name, func() { all[i].destroy(); isGone(all[i].read) })
	}
	if failed {
		os.Exit(1)
	}
}
