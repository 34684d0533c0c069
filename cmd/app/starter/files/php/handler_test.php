<?php
// Tests of the handler, which need no cluster: php handler_test.php

if (is_file(__DIR__ . '/vendor/autoload.php')) { // Composer's packages
    require __DIR__ . '/vendor/autoload.php';
}
require __DIR__ . '/flow.php';
require __DIR__ . '/handler.php';

function turn(array $fields = []): array
{
    return $fields + ['kind' => 'request', 'method' => 'GET', 'body' => null, 'values' => []];
}

function check(string $name, mixed $got, mixed $want): void
{
    if ($got !== $want) {
        echo "FAIL: $name: got ", json_encode($got), ', want ', json_encode($want), "\n";
        exit(1);
    }
    echo "ok: $name\n";
}

check('a new cart is empty', handle(turn()), ['body' => ['items' => []]]);

$reply = handle(turn(['method' => 'POST', 'body' => ['name' => 'tea'], 'values' => ['items' => ['milk']]]));
check('an item is added', $reply['values'], ['items' => ['milk', 'tea']]);

$reply = handle(turn(['method' => 'POST', 'body' => ['tea']]));
check('an item needs a name', $reply['status'], 400);

$reply = handle(turn(['kind' => 'alarm', 'values' => ['items' => ['tea']]]));
check('the alarm empties the cart', $reply['values'], ['items' => null]);

check('an unknown message is refused', handle(turn(['kind' => 'message'])), ['status' => 400]);

if (Flow::isAvailable()) {
    $flow = new Flow('handle');
    $flow->request('anna', 'POST', '/carts/anna/items', body: ['name' => 'tea']);
    check('a cart keeps its items', $flow->request('anna', 'GET', '/carts/anna')['body'], ['items' => ['tea']]);
    check('another cart is empty', $flow->request('ben', 'GET', '/carts/ben')['body'], ['items' => []]);

    $flow->wait(24 * 60 * 60);
    check('a cart is empty after a day', $flow->request('anna', 'GET', '/carts/anna')['body'], ['items' => []]);
}

require __DIR__ . '/saved_turns_test.php';
