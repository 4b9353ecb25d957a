// Each resource of Terraform's provider 1.10, by the calls that it makes.
// A plan has no changes when `read` finds what `put` gave.
package main

import (
	"net/url"
	"path"

	hole "github.com/michaelklishin/rabbit-hole/v3"
)

type resource struct {
	name               string
	put, read, destroy func()
}

type table = map[string]any

const password = "s3cret"

func virtualHost() resource {
	limits := hole.VhostLimitsValues{"max-connections": 50, "max-queues": 100}
	return resource{"vhost", func() {
		must(api.PutVhost(vhost, hole.VhostSettings{Description: "the shop", DefaultQueueType: "classic"}))
		must(api.DeleteVhostLimits(vhost, hole.VhostLimits{"max-connections", "max-queues"}))
		must(api.PutVhostLimits(vhost, limits))
	}, func() {
		got := must(api.GetVhost(vhost))
		same([]any{got.Name, got.Description, got.Tracing}, []any{vhost, "the shop", false})
		same(must(api.GetVhostLimits(vhost))[0].Value, limits)
	}, func() { must(api.DeleteVhost(vhost)) }}
}

func account(name, what string, settings hole.UserSettings) resource {
	return resource{"user " + what, func() { must(api.PutUser(name, settings)) }, func() {
		got := must(api.GetUser(name))
		same(append([]string{}, got.Tags...), append([]string{}, settings.Tags...))
		if len(settings.Tags) != 0 {
			same(must(must(hole.NewClient(api.Endpoint, name, password)).Whoami()).Name, name)
		}
	}, func() { must(api.DeleteUser(name)) }}
}

func permissions() resource {
	given := hole.Permissions{Configure: "", Write: "^orders$", Read: ".*"}
	return resource{"permissions", func() { must(api.UpdatePermissionsIn(vhost, user, given)) }, func() {
		same(must(api.GetPermissionsIn(vhost, user)),
			hole.PermissionInfo{User: user, Vhost: vhost, Write: given.Write, Read: given.Read})
	}, func() { must(api.ClearPermissionsIn(vhost, user)) }}
}

func topicPermissions() resource {
	given := hole.TopicPermissions{Exchange: "orders", Write: `^eu\.`, Read: ""}
	return resource{"topic permissions", func() { must(api.UpdateTopicPermissionsIn(vhost, user, given)) }, func() {
		same(must(api.GetTopicPermissionsIn(vhost, user)),
			[]hole.TopicPermissionInfo{{User: user, Vhost: vhost, Exchange: "orders", Write: given.Write}})
	}, func() { must(api.ClearTopicPermissionsIn(vhost, user)) }}
}

func exchange(name string, given hole.ExchangeSettings) resource {
	return resource{"exchange " + name, func() { must(api.DeclareExchange(vhost, name, given)) }, func() {
		got := must(api.GetExchange(vhost, name))
		same([]any{got.Name, got.Vhost}, []any{name, vhost})
		same(hole.ExchangeSettings{Type: got.Type, Durable: got.Durable, AutoDelete: bool(got.AutoDelete),
			Arguments: got.Arguments}, given)
	}, func() { must(api.DeleteExchange(vhost, name)) }}
}

func queue(name string, arguments table) resource {
	given := hole.QueueSettings{Durable: true, Arguments: arguments}
	return resource{"queue " + name, func() { must(api.DeclareQueue(vhost, name, given)) }, func() {
		got := must(api.GetQueue(vhost, name))
		same([]any{got.Name, got.Vhost, got.Durable, bool(got.AutoDelete), got.Arguments},
			[]any{name, vhost, true, false, arguments})
	}, func() { must(api.DeleteQueue(vhost, name)) }}
}

// The provider knows a binding by the last word of the answer's Location.
func binding(source, kind, destination, key string, arguments table) resource {
	given := hole.BindingInfo{Source: source, Vhost: vhost, Destination: destination, DestinationType: kind,
		RoutingKey: key, Arguments: arguments}
	list := api.ListQueueBindingsBetween
	if kind == "exchange" {
		list = api.ListExchangeBindingsBetween
	}
	return resource{"binding " + source + " '" + key + "' " + destination, func() {
		location := must(api.DeclareBinding(vhost, given)).Header.Get("Location")
		given.PropertiesKey = must(url.PathUnescape(path.Base(location)))
	}, func() {
		for _, got := range must(list(vhost, source, destination)) {
			if got.PropertiesKey == given.PropertiesKey {
				same(got, given)
				return
			}
		}
		panic(hole.ErrorResponse{StatusCode: 404})
	}, func() { must(api.DeleteBinding(vhost, given)) }}
}

func policy() resource {
	given := hole.Policy{Vhost: vhost, Name: "bounded", Pattern: "^plain", ApplyTo: "queues", Priority: 3,
		Definition: hole.PolicyDefinition{"max-length": 1000.0, "dead-letter-exchange": "by header"}}
	return resource{"policy", func() { must(api.PutPolicy(vhost, given.Name, given)) },
		func() { same(*must(api.GetPolicy(vhost, given.Name)), given) },
		func() { must(api.DeletePolicy(vhost, given.Name)) }}
}

func operatorPolicy() resource {
	given := hole.OperatorPolicy{Vhost: vhost, Name: "old", Pattern: ".*", ApplyTo: "queues",
		Definition: hole.PolicyDefinition{"message-ttl": 3600000.0}}
	return resource{"operator policy", func() { must(api.PutOperatorPolicy(vhost, given.Name, given)) },
		func() { same(*must(api.GetOperatorPolicy(vhost, given.Name)), given) },
		func() { must(api.DeleteOperatorPolicy(vhost, given.Name)) }}
}

func upstream() resource {
	given := hole.FederationDefinition{Uri: hole.URISet{"amqp://"}, PrefetchCount: 1000, ReconnectDelay: 5,
		AckMode: "on-confirm", MaxHops: 1}
	return resource{"federation upstream", func() { must(api.PutFederationUpstream(vhost, "up", given)) }, func() {
		got := must(api.GetFederationUpstream(vhost, "up"))
		same([]any{got.Name, got.Component, got.Definition}, []any{"up", "federation-upstream", given})
	}, func() { must(api.DeleteFederationUpstream(vhost, "up")) }}
}

func shovel() resource {
	here := hole.URISet{"amqp:///" + url.PathEscape(vhost)}
	given := hole.ShovelDefinition{SourceURI: here, SourceExchange: "amq.direct", SourceExchangeKey: "k",
		DestinationURI: here, DestinationExchange: "amq.fanout", AckMode: "on-confirm", ReconnectDelay: 1}
	return resource{"shovel", func() { must(api.DeclareShovel(vhost, "across", given)) },
		func() { same(must(api.GetShovel(vhost, "across")).Definition, given) },
		func() { must(api.DeleteShovel(vhost, "across")) }}
}

func resources() []resource {
	return []resource{
		virtualHost(),
		account(user, "with tags", hole.UserSettings{Password: password, Tags: hole.UserTags{"management", "x"}}),
		account(user+"-plain", "without tags", hole.UserSettings{Password: password}),
		account(user+"-hash", "with a hash", hole.UserSettings{Tags: hole.UserTags{"monitoring"},
			PasswordHash:     hole.Base64EncodedSaltedPasswordHashSHA512(password),
			HashingAlgorithm: hole.HashingAlgorithmSHA512}),
		permissions(),
		topicPermissions(),
		exchange("by header", hole.ExchangeSettings{Type: "headers", Arguments: table{}}),
		exchange("orders", hole.ExchangeSettings{Type: "topic", Durable: true,
			Arguments: table{"alternate-exchange": "by header"}}),
		queue("plain", table{}),
		queue("jobs/eu", table{"x-queue-type": "quorum", "x-delivery-limit": 5.0, "x-dead-letter-exchange": ""}),
		queue("log", table{"x-queue-type": "stream", "x-max-age": "7D", "x-max-length-bytes": 2e10}),
		binding("orders", "queue", "plain", "eu.#", table{}),
		binding("orders", "queue", "plain", "", table{}),
		binding("orders", "queue", "jobs/eu", "a b/c~%+é.*", table{}),
		binding("orders", "exchange", "by header", "us.*", table{}),
		binding("by header", "queue", "log", "", table{"x-match": "any", "kind": "order", "n": 1.0}),
		policy(),
		operatorPolicy(),
		upstream(),
		shovel(),
	}
}
