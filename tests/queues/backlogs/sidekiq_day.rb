# As the programs in Python (day.py). `sidekiq -r FILE` loads only the job.
require "sidekiq"
require "sidekiq/api"
require "sidekiq/scheduled"

Redis.silence_deprecations = true if Redis.respond_to?(:silence_deprecations=)
ENV["REDIS_URL"] = "redis://127.0.0.1:#{ENV.fetch("CELL")}/0"
JOBS = ENV.fetch("JOBS").to_i
HELD = JOBS / 20

class Job
  include Sidekiq::Worker

  def perform(data)
    Sidekiq.redis { |redis| redis.zincrby("done", 1, data.size) }
  end
end

def say(*values)
  puts values.join(" ")
end

def push(count, more = {})
  Sidekiq::Client.push_bulk({"class" => Job, "args" => [["job"]] * count}.merge(more)).size
end

if $PROGRAM_NAME == __FILE__
  queue, scheduled, retries, dead = [Sidekiq::Queue, Sidekiq::ScheduledSet, Sidekiq::RetrySet, Sidekiq::DeadSet].map(&:new)
  Job.perform_async("x" * 1_000_000)
  say "queued", push(JOBS), queue.size, queue.count, Sidekiq::Stats.new.enqueued
  last = Job.perform_async("last")
  queue.find_job(last).delete
  say "deleted", queue.size

  worker = spawn("sidekiq", "-r", __FILE__, out: :err)
  sleep 0.05 until Sidekiq.redis { |redis| redis.zscore("done", 3).to_i } >= HELD
  Process.kill("KILL", worker)
  Process.wait(worker)
  say "done", Sidekiq.redis { |redis| redis.zscore("done", 1_000_000).to_i }
  queue.clear
  say "cleared", queue.size

  push(HELD, "at" => Time.now.to_f - 1)
  push(JOBS / 2, "at" => Time.now.to_f + 3600)
  push(JOBS / 2, "at" => Time.now.to_f + 7200)
  Sidekiq::Scheduled::Enq.new.enqueue_jobs
  say "scheduled", scheduled.size, scheduled.count, scheduled.scan("Job").count, queue.size
  scheduled.first(HELD).each { |entry| retries.schedule(Time.now + 60, entry.item) }
  retries.kill_all
  say "dead", retries.size, dead.size
  dead.retry_all
  scheduled.clear
  say "retried", dead.size, scheduled.size, queue.size
end
