// The numbers that rabbitmq_exporter 1.0 turns into metrics, asked for as it does, and rabbit-hole's lists.
package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"strings"

	hole "github.com/michaelklishin/rabbit-hole/v3"
	amqp "github.com/rabbitmq/amqp091-go"
)

// It prefers Erlang's format, which GoMsg does not have, and reads JSON when that comes.
func scraped[T any](page string) (answer T) {
	request := must(http.NewRequest("GET", api.Endpoint+"/api/"+page+"?sort=", nil))
	request.SetBasicAuth(api.Username, api.Password)
	request.Header.Set("Accept", "application/bert, application/json;q=0.1")
	response := must(http.DefaultClient.Do(request))
	if response.Header.Get("Content-Type") == "application/bert" {
		response.Body.Close()
		request.Header.Del("Accept")
		response = must(http.DefaultClient.Do(request))
	}
	defer response.Body.Close()
	same(response.StatusCode, 200)
	same(json.NewDecoder(response.Body).Decode(&answer), nil)
	return answer
}

func row(page, member, value string) table {
	for _, found := range scraped[[]table](page) {
		if found[member] == value && (page == "nodes" || found["vhost"] == vhost) {
			return found
		}
	}
	panic(page + " has no " + value)
}

func at(value any, path string) any {
	for _, name := range strings.Split(path, ".") {
		object, _ := value.(table)
		value = object[name]
	}
	return value
}

func has(found, members table) {
	for path, want := range members {
		same(table{path: at(found, path)}, table{path: want})
	}
}

func positive(found table, paths string) {
	for _, path := range strings.Fields(paths) {
		if number, _ := at(found, path).(float64); number <= 0 {
			panic(path + " is not above 0")
		}
	}
}

// Five messages, of which a consumer has settled one and holds two.
func work() *amqp.Connection {
	address := url.URL{Scheme: "amqp", User: url.UserPassword(user, password), Host: os.Args[1] + ":" + os.Args[2]}
	connection := must(amqp.DialConfig(address.String(), amqp.Config{Vhost: vhost}))
	channel := must(connection.Channel())
	same(channel.Qos(2, 0, false), nil)
	for range 5 {
		same(channel.PublishWithContext(context.Background(), "orders", "eu.1", false, false, amqp.Publishing{}), nil)
	}
	same((<-must(channel.Consume("plain", "", false, false, false, false, nil))).Ack(false), nil)
	return connection
}

func scrape() {
	defer work().Close()
	eventually(func() {
		has(row("queues", "name", "plain"), table{"messages": 4.0, "messages_ready": 2.0,
			"messages_unacknowledged": 2.0, "consumers": 1.0, "durable": true, "state": "running",
			"policy": "bounded", "effective_policy_definition.max-length": 1000.0, "message_stats.publish": 5.0,
			"message_stats.deliver": 3.0, "message_stats.ack": 1.0})
		has(row("exchanges", "name", "orders"),
			table{"message_stats.publish_in": 5.0, "message_stats.publish_out": 5.0})
		connection := row("connections", "user", user)
		has(connection, table{"channels": 1.0, "state": "running", "peer_host": "127.0.0.1"})
		positive(connection, "recv_oct send_oct")
		overview := scraped[table]("overview")
		positive(overview, "object_totals.channels object_totals.connections object_totals.consumers "+
			"object_totals.queues object_totals.exchanges queue_totals.messages queue_totals.messages_ready "+
			"queue_totals.messages_unacknowledged message_stats.publish")
		node := row("nodes", "name", overview["node"].(string))
		has(node, table{"running": true, "mem_alarm": false, "disk_free_alarm": false, "partitions": []any{}})
		positive(node, "uptime mem_used mem_limit disk_free disk_free_limit fd_used fd_total")
	})
}

// Go refuses an answer in which one member has another type than RabbitMQ's.
func lists() {
	defer work().Close()
	eventually(func() {
		must(api.GetConnection(must(api.ListVhostConnections(vhost))[0].Name))
		must(api.GetChannel(must(api.ListChannels())[0].Name))
		same(must(api.GetQueue(vhost, "plain")).Consumers, 1)
		same(must(api.ListConnectionsOfUser(user))[0].User, user)
	})
	must(api.GetNode(must(api.Overview()).Node))
	must(api.ListNodes())
	must(api.ListVhosts())
	must(api.ListUsers())
	must(api.ListConnections())
	must(api.ListConsumers())
	must(api.ListExchanges())
	must(api.ListQueues())
	must(api.PagedListQueuesWithParameters(url.Values{"page": {"1"}}))
	must(api.ListBindings())
	must(api.ListPermissions())
	must(api.ListTopicPermissions())
	must(api.ListPolicies())
	must(api.ListOperatorPolicies())
	must(api.ListRuntimeParameters())
	must(api.ListGlobalParameters())
	must(api.GetAllVhostLimits())
	must(api.GetAllUserLimits())
	must(api.ListFeatureFlags())
	must(api.ListDefinitions())
	must(api.ListVhostDefinitions(vhost))
	must(api.ProtocolPorts())
	alarms, listener := must(api.HealthCheckAlarms()), must(api.HealthCheckProtocolListener(hole.AMQP091))
	same([]bool{alarms.Ok(), listener.Ok()}, []bool{true, true})
}
