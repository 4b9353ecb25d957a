# Bunny: app.rb HOST PORT publishes and consumes as applications do, and asserts what came of it.
require "bunny"
require "securerandom"
require "timeout"

LIMIT_S = 60

def same(got, want)
  raise "got #{got.inspect}, expected #{want.inspect}" unless got == want
end

def error_of
  yield
  nil
rescue Bunny::Exception => e
  e.class
end

def bodies_of(queue)
  Queue.new.tap { |bodies| queue.subscribe { |_, _, body| bodies << body } }
end

def confirms(ch, name)
  ch.confirm_select
  returned = Queue.new
  exchange = ch.topic(name, auto_delete: true).on_return { |info, _, _| returned << info.reply_text }
  bodies = bodies_of(ch.temporary_queue.bind(exchange, routing_key: "a.#"))
  sent = ["", "x" * 300_000, *(1..500).map(&:to_s)]
  sent.each { |body| exchange.publish(body, routing_key: "a") }
  exchange.publish("m", routing_key: "b", mandatory: true)
  same ch.wait_for_confirms, true
  same sent.map { bodies.pop }, sent
  same returned.pop, "NO_ROUTE"
end

def retries(ch, name)
  to = ->(key) { { "x-dead-letter-exchange" => "", "x-dead-letter-routing-key" => key } }
  queue = ch.queue(name, exclusive: true, arguments: to.call("#{name}-wait"))
  ch.queue("#{name}-wait", exclusive: true, arguments: to.call(name).merge("x-message-ttl" => 10))
  sent = { "time" => Time.at(1_700_000_000), "float" => 1.5, "none" => nil, "list" => [1, { "a" => true }] }
  last = Queue.new
  queue.subscribe(manual_ack: true) do |info, properties, _|
    properties.headers.dig("x-death", 0, "count") == 3 ? last << properties.headers : ch.reject(info.delivery_tag)
  end
  queue.publish("m", headers: sent)
  same last.pop.slice(*sent.keys), sent
end

def errors(ch, name)
  connection = ch.connection
  same [connection.queue_exists?(name), connection.exchange_exists?(name)], [false, false]
  ch.queue(name, auto_delete: true).subscribe(exclusive: true) {}
  same error_of { connection.create_channel.queue(name, durable: true) }, Bunny::PreconditionFailed
  same error_of { connection.create_channel.queue(name, passive: true).subscribe {} }, Bunny::AccessRefused
end

def recovery(ch, name)
  exchange = ch.fanout(name)
  bodies = bodies_of(ch.temporary_queue.bind(exchange))
  ch.connection.transport.socket.shutdown
  RECOVERIES.pop
  exchange.publish("m")
  same bodies.pop, "m"
  exchange.delete
end

RECOVERIES = Queue.new
OPTIONS = { host: ARGV[0], port: ARGV[1].to_i, log_level: :fatal, network_recovery_interval: 0.2,
            recovery_completed: -> { RECOVERIES << true } }.freeze

failed = %i[confirms retries errors recovery].count do |check|
  connection = Bunny.new(OPTIONS.dup).start
  Timeout.timeout(LIMIT_S) { send(check, connection.create_channel, "q-#{SecureRandom.hex(8)}") }
  connection.close
  puts "ok #{check}"
  false
rescue StandardError => e
  puts "not ok #{check}\n    #{e.inspect}"
  true
end
exit failed.zero?
