# As the applications in Python (common.py). `sidekiq -r FILE` is the worker.
require "sidekiq"

Redis.silence_deprecations = true if Redis.respond_to?(:silence_deprecations=)
ports = ENV.fetch("REPLICAS", "").split
settings = File.read("#{__dir__}/../../../docs/develop/queues.md")[/```ruby\n(.*?)```/m, 1]
settings = settings.gsub(/r(\d)\.example:7001/) { "127.0.0.1:#{ports[$1.to_i - 1]}" }
redis = ENV["PROXY"] ? { url: "redis://127.0.0.1:#{ENV["PROXY"]}/0" } : eval(settings)
Sidekiq.configure_server { |config| config.redis = redis }
Sidekiq.configure_client { |config| config.redis = redis }

class Job
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch("DONE"), "#{number}\n", mode: "a")
  end
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  $stdin.each_line do |line|
    Job.perform_async(line.to_i)
    puts "ok"
  rescue Redis::BaseError => error
    puts error.inspect
  end
end
