<?php
// Tests of the handler, which need no cluster: php handler_test.php

if (is_file(__DIR__ . '/vendor/autoload.php')) { // Composer's packages
    require __DIR__ . '/vendor/autoload.php';
}
require __DIR__ . '/handler.php';

function turn(string $kind, array $fields): array
{
    return $fields + ['kind' => $kind, 'listener' => '1a', 'attachment' => 'anna', 'values' => []];
}

function check(string $name, mixed $got, mixed $want): void
{
    if ($got !== $want) {
        echo "FAIL: $name: got ", json_encode($got), ', want ', json_encode($want), "\n";
        exit(1);
    }
    echo "ok: $name\n";
}

$reply = handle(turn('open', ['query' => 'name=anna', 'values' => ['present' => ['2b' => 'ben']]]));
check('a newcomer gets the room', $reply['body']['present'], ['2b' => 'ben', '1a' => 'anna']);
check('the others get the change', $reply['publish'], [['body' => ['present' => ['1a' => 'anna']]]]);

$reply = handle(turn('frame', ['text' => 'hello']));
check('a post is stored', $reply['values'], ['posts' => [['name' => 'anna', 'text' => 'hello']]]);
check('a post is published', $reply['publish'], [['body' => $reply['values']]]);

$reply = handle(turn('close', ['values' => ['present' => ['1a' => 'anna', '2b' => 'ben']]]));
check('a closed listener is not present', $reply['values'], ['present' => ['2b' => 'ben']]);

check('an unknown message is refused', handle(turn('message', [])), ['status' => 400]);

require __DIR__ . '/saved_turns_test.php';
