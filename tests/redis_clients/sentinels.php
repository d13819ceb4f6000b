<?php
// Adds 1 to a counter through Sentinels, and prints it. Arguments: the library, the password, and the addresses.
require 'Predis/autoload.php';
require 'Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisAdapter;

[, $library, $password, $addresses] = $argv;
$addresses = explode(',', $addresses);

if ($library === 'predis') {
    $client = new Predis\Client(
        array_map(fn ($address) => "tcp://$address?timeout=5", $addresses),
        ['replication' => 'sentinel', 'service' => 'mymaster', 'parameters' => ['password' => $password]]);
    $client->get('n');  // a first read goes to a replica, if there is one
    echo $client->incr('n');
} else {
    $hosts = implode('&', array_map(fn ($address) => "host[$address]", $addresses));
    $cache = new RedisAdapter(RedisAdapter::createConnection(
        "redis:$password@?$hosts&redis_sentinel=mymaster",
        ['class' => $library === 'symfony-predis' ? Predis\Client::class : Redis::class]));
    $item = $cache->getItem($library);
    $cache->save($item->set($item->get() + 1));
    echo $cache->getItem($library)->get();
}
