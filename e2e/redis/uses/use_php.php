<?php

declare(strict_types=1);

use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\Store\RedisStore;

// Sessions report their failures as warnings.
set_error_handler(fn ($level, $message) => throw new ErrorException($message), E_WARNING | E_NOTICE);

function expect(mixed $got, mixed $want): void
{
    if ($got !== $want) {
        throw new Exception('got ' . var_export($got, true) . ', want ' . var_export($want, true));
    }
}

function sessions(Redis $redis, int $locks = 0): void
{
    ini_set('session.save_handler', 'redis');
    ini_set('session.save_path', 'tcp://127.0.0.1:' . getenv('REDIS_PORT'));

    session_id('abc');
    session_start();
    $_SESSION['user'] = 'alice';
    expect($redis->exists('PHPREDIS_SESSION:abc_LOCK'), $locks);
    session_write_close();
    expect($redis->keys('*'), ['PHPREDIS_SESSION:abc']);

    $_SESSION = [];
    session_start();
    expect($_SESSION, ['user' => 'alice']);
    session_destroy();
    expect($redis->exists('PHPREDIS_SESSION:abc'), 0);
}

function locked_sessions(Redis $redis): void
{
    ini_set('redis.session.locking_enabled', '1');
    sessions($redis, 1);
}

function multi(Redis $redis): void
{
    expect($redis->multi()->incr('hits')->expire('hits', 600)->set('last', 'alice')->exec(), [1, true, true]);
    expect($redis->mget(['hits', 'last']), ['1', 'alice']);
}

function symfony_cache(Redis $redis): void
{
    require 'Symfony/Component/Cache/autoload.php';
    $cache = new RedisAdapter($redis, 'app', 600);

    expect($cache->get('price', fn () => 1), 1);
    expect($cache->get('price', fn () => 2), 1);
    expect($cache->clear(), true);
    expect($cache->get('price', fn () => 3), 3);
}

function symfony_lock(Redis $redis): void
{
    require 'Symfony/Component/Lock/autoload.php';
    $factory = new LockFactory(new RedisStore($redis));
    $first = $factory->createLock('job');
    $second = $factory->createLock('job');

    expect([$first->acquire(), $second->acquire()], [true, false]);
    $first->release();
    expect($second->acquire(), true);
}

$redis = new Redis();
$redis->connect('127.0.0.1', (int) getenv('REDIS_PORT'));
$argv[1]($redis);
