<?php
class Cell
{
    private ?Redis $redis = null;

    public function __construct(private array $replicas, private string $password) {}

    public function retrying(callable $request): mixed
    {
        for ($attempt = 1; ; $attempt++) {
            try {
                return $request($this->redis ??= $this->connect(...$this->replicas[0]));
            } catch (RedisException $error) {
                if ($attempt == 10 || preg_match('/^(NOAUTH|WRONGPASS|NOPERM|OOM)/', $error->getMessage())) {
                    throw $error;
                }
                error_log("retrying: {$error->getMessage()}");
                $this->redis = null;
                $this->replicas[] = array_shift($this->replicas);
                usleep(200_000);
            }
        }
    }

    private function connect(string $host, int $port): Redis
    {
        $redis = new Redis();
        $redis->connect($host, $port, 3);
        $redis->setOption(Redis::OPT_READ_TIMEOUT, 3);
        if ($this->password !== '') {
            $redis->auth($this->password);
        }
        return $redis;
    }
}

$cell = new Cell([['127.0.0.1', 7001], ['127.0.0.1', 7002], ['127.0.0.1', 7003]], (string) getenv('REDIS_PASSWORD'));
foreach ([1, 2, 3] as $number) {
    $cell->retrying(fn ($redis) => $redis->set("order:$number", 'paid') or throw new Exception($redis->getLastError()));
    echo "stored order:$number\n";
    sleep(1);
}
echo 'order:1 is ', $cell->retrying(fn ($redis) => $redis->get('order:1')), "\n";
