require "redis"

$stdout.sync = true
password = ENV["REDIS_PASSWORD"] unless ENV["REDIS_PASSWORD"] == ""
replicas = [["127.0.0.1", 7001], ["127.0.0.1", 7002], ["127.0.0.1", 7003]]
sentinels = replicas.map { |host, port| { host: host, port: port, password: password } }
cell = Redis.new(url: "redis://mymaster", sentinels: sentinels, password: password, timeout: 3, reconnect_attempts: 0)

def retrying
  1.upto(10) do |attempt|
    return yield
  rescue Redis::BaseError => error
    temporary = error.is_a?(Redis::BaseConnectionError) || error.message.match?(/\A(TRYAGAIN|CLUSTERDOWN|UNKNOWN)/)
    raise if attempt == 10 || !temporary
    warn "retrying: #{error.message}"
    sleep 0.2
  end
end

1.upto(3) do |number|
  retrying { cell.set("order:#{number}", "paid") }
  puts "stored order:#{number}"
  sleep 1
end
puts "order:1 is #{retrying { cell.get("order:1") }}"
