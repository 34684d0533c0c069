<?php
// The bank in PHP. Its workers share nothing and need no lock, because a key has one turn at a time.

set_time_limit(0); // The node times each turn. PHP's default would end a task after 30 s of computing.

function handle(array $turn): array
{
    $balance = $turn['values']['balance'] ?? 100;
    $order = $turn['body'];
    $amount = $order['amount'] ?? null;

    $isPayment = is_int($amount) && !isset($order['type']);
    if ($turn['kind'] === 'message' && $isPayment) { // from another account; no client can send one
        return ['values' => ['balance' => $balance + $amount]];
    }
    if ($turn['kind'] !== 'request') { // an unknown message waits for a version that knows it
        return ['status' => 400];
    }
    if ($turn['method'] !== 'POST') {
        return ['body' => ['balance' => $balance]];
    }
    if (!is_int($amount) || $amount <= 0 || $amount > $balance) {
        return ['status' => 409, 'body' => 'cannot pay that'];
    }
    return [
        'values' => ['balance' => $balance - $amount],
        'send' => [['to' => $order['to'] ?? null, 'body' => ['amount' => $amount]]],
    ];
}

/** Checks the instance's secret. Without one, as in a debugger, it refuses only web pages. */
function is_from_node(): bool
{
    $secret = (string) getenv('PACELINE_TURN_SECRET');
    if ($secret === '') {
        return !isset($_SERVER['HTTP_ORIGIN']);
    }
    return hash_equals($secret, $_SERVER['HTTP_PACELINE_SHARD_SECRET'] ?? '');
}

/** Reads the turn. Half an emoji, which JSON allows and json_decode refuses, becomes U+FFFD. */
function read_turn(): array
{
    $half = '/\\\\(\\\\|ud[89ab]..\\\\ud[c-f]..)(*SKIP)(*FAIL)|\\\\ud[89a-f]../i';
    $json = preg_replace($half, "\u{FFFD}", file_get_contents('php://input'));
    return json_decode($json, true, flags: JSON_THROW_ON_ERROR);
}

if ($_SERVER['REQUEST_METHOD'] === 'POST' && !is_from_node()) {
    http_response_code(403);
    exit;
}

if ($_SERVER['REQUEST_METHOD'] === 'POST') {
    $reply = json_encode(handle(read_turn()), JSON_THROW_ON_ERROR);
    header('Content-Length: ' . strlen($reply));
    echo $reply;
} elseif ($_SERVER['REQUEST_URI'] !== '/healthz') {
    http_response_code(404);
}
