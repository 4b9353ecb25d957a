<?php
// phpredis' cluster client (see run). The application sends commands without a key to each master.

function connect(): RedisCluster
{
    global $argv;
    $r = new RedisCluster(null, explode(',', $argv[1]), 5, 5);
    $r->setOption(RedisCluster::OPT_SLAVE_FAILOVER, constant("RedisCluster::FAILOVER_$argv[2]"));
    return $r;
}

function scan(RedisCluster $r, array $master): array
{
    $cursor = null;
    $found = [];
    do {
        array_push($found, ...$r->scan($cursor, $master) ?: []);
    } while ($cursor > 0);
    return $found;
}

// SUBSCRIBE blocks, so a child process with its own client listens until its read timeout.
function subscribe(string $channel): void
{
    if (pcntl_fork() !== 0) {
        return;
    }
    try {
        connect()->subscribe([$channel], fn ($r, $channel, $text) => print("message $text\n"));
    } finally {
        posix_kill(getmypid(), SIGKILL); // a normal exit would shut down the parent's connections
    }
}

$r = connect();
$onMasters = fn (callable $action) => array_map($action, $r->_masters());
echo "ok\n";
while ($line = fgets(STDIN)) {
    [$name, $a, $b] = [...explode(' ', trim($line)), '', ''];
    try {
        $r->clearLastError();
        $result = match ($name) {
            'set' => $r->set($a, $b),
            'get' => $r->get($a),
            'scan' => array_merge(...$onMasters(fn ($master) => scan($r, $master))),
            'keys' => $r->keys('*'),
            'flush' => $onMasters(fn ($master) => $r->flushAll($master)),
            'load' => $onMasters(fn ($master) => $r->script($master, 'LOAD', $a)),
            'evalsha' => $r->evalSha($a, [$b], 1),
            'subscribe' => subscribe($a),
            'publish' => $r->publish($a, $b),
        };
        // Most errors are returned as false.
        if (in_array(false, is_array($result) ? $result : [$result], true) && $r->getLastError()) {
            throw new RuntimeException($r->getLastError());
        }
        echo 'ok ' . implode(' ', (array) $result) . "\n"; // one write, because the child prints too
    } catch (Exception $error) {
        echo 'error ' . strtr($error->getMessage(), "\r\n", '  ') . "\n";
    }
}
