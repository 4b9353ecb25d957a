# Sidekiq: app.rb HOST PORT enqueues jobs, lets a Sidekiq process run them, and asserts what came of them.
require "securerandom"

ENV["REDIS_URL"] = "redis://#{ARGV[0]}:#{ARGV[1]}"
require_relative "jobs"
require "sidekiq/api"

LIMIT_S = 60
QUEUE = "q-#{SecureRandom.hex(8)}"

def assert(truth, what)
  raise what unless truth
end

# The block's first true value.
def eventually(what)
  deadline = Time.now + LIMIT_S
  until (value = yield)
    raise "not within #{LIMIT_S} s: #{what}" if Time.now > deadline

    sleep 0.05
  end
  value
end

def notes(list)
  Sidekiq.redis { |r| r.lrange(list, 0, -1) }
end

def jobs(list)
  20.times { |n| Note.set(queue: QUEUE).perform_async(list, n.to_s) }
  eventually("all jobs ran") { notes(list).size == 20 }
  assert notes(list) == (0...20).map(&:to_s), "in their order"
  assert Sidekiq::Queue.new(QUEUE).size.zero?, "the queue is empty"
end

# Sidekiq would wait some 20 s with a retry: it is made due now, and its poller finds it.
def make_due(jid)
  waiting = eventually("it waits for its retry") { Sidekiq::RetrySet.new.find_job(jid) }
  assert waiting["error_message"] == "try 1", "the error is kept"
  waiting.reschedule(Time.now)
end

def retries(list)
  jid = Flaky.set(queue: QUEUE).perform_async(list, 2)
  make_due(jid)
  eventually("it ran again") { notes(list).size == 2 }
  assert Sidekiq::RetrySet.new.find_job(jid).nil?, "it waits no more"
end

def dead_jobs(list)
  jid = Flaky.set(queue: QUEUE).perform_async(list, 3)
  make_due(jid)
  eventually("it is given up") { Sidekiq::DeadSet.new.find_job(jid) }.delete
  assert notes(list).size == 2, "it was tried twice"
end

def scheduled_jobs(list)
  late = Note.set(queue: QUEUE).perform_in(3600, list, "late")
  due = Time.now + 1
  Note.set(queue: QUEUE).perform_at(due, list, "soon")
  eventually("the scheduled job ran") { notes(list) == ["soon"] }
  assert Time.now >= due, "not before its time"
  assert Sidekiq::ScheduledSet.new.find_job(late).delete, "the other one still waits"
end

def processes(_list)
  eventually("the process has told of itself") { Sidekiq::ProcessSet.new.any? { |p| p["queues"] == [QUEUE] } }
  eventually("its jobs are counted") { Sidekiq::Stats.new.processed >= 20 }
  assert Sidekiq.redis_info["redis_version"], "INFO is read"
end

command = ["sidekiq", "-r", File.join(__dir__, "jobs.rb"), "-q", QUEUE, "-c", "1"]
worker = spawn(*command, %i[out err] => [File.join(__dir__, "worker.log"), "w"])
begin
  failed = %i[jobs retries dead_jobs scheduled_jobs processes].count do |check|
    send(check, "list-#{SecureRandom.hex(8)}")
    puts "ok #{check}"
    false
  rescue StandardError => e
    puts "not ok #{check}: #{e.message}"
    true
  end
ensure
  Process.kill("TERM", worker)
  Process.wait(worker)
end
exit(failed.zero? && $?.success?)
