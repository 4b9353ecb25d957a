# The jobs of app.rb; each notes what it did in a list.
require "sidekiq"

Redis.silence_deprecations = true
Sidekiq.options[:poll_interval_average] = 0.2 # retries and scheduled jobs are looked for every 5 s otherwise

class Note
  include Sidekiq::Job

  def perform(list, word)
    Sidekiq.redis { |r| r.rpush(list, word) }
  end
end

# Fails until it has been tried so many times.
class Flaky
  include Sidekiq::Job
  sidekiq_options retry: 1

  def perform(list, good_try)
    tries = Sidekiq.redis { |r| r.rpush(list, "try") }
    raise "try #{tries}" if tries < good_try
  end
end
