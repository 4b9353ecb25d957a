# Sidekiq through Sentinel. It fetches with BRPOP; only Sidekiq Pro has a reliable fetch.
require "sidekiq"

# The sidekiq command loads this file again, with its own ARGV.
addresses, master, database = (ENV["SENTINEL_ARGUMENTS"] ||= ARGV.join(" ")).split
exec("sidekiq", "-r", File.expand_path(__FILE__), "-c", "1") if ARGV.last == "worker"

$stdout.sync = true
Redis.silence_deprecations = true
sentinels = addresses.split(",").map { |a| a.split(":") }.map { |host, port| {host: host, port: port.to_i} }
Sidekiq.redis = {url: "redis://#{master}/#{database}", sentinels: sentinels, role: :master}

class Note
  include Sidekiq::Job

  def perform(n)
    $stdout.write("ran #{n}\n")
  end
end

unless Sidekiq.server?
  input = Thread.new { $stdin.read }
  (0..).each do |n|
    break if input.join(0.1)
    Note.perform_async(n)
    puts "acked #{n}"
  rescue => e
    puts "error #{e.class}: #{e.message}"
  end
end
