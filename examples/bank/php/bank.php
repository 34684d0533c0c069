<?php
// The bank in PHP. Its workers share nothing and need no lock, because a key has one turn at a time.

function handle(array $turn): array
{
    $balance = $turn['values']['balance'] ?? 100;
    $order = $turn['body'];
    $amount = $order['amount'] ?? null;

    if ($turn['kind'] === 'message') { // from another account; no client can send one
        return ['values' => ['balance' => $balance + $amount]];
    }
    if ($turn['method'] !== 'POST') {
        return ['body' => ['balance' => $balance]];
    }
    if (!is_int($amount) || $amount <= 0 || $amount > $balance) {
        return ['status' => 409, 'body' => 'cannot pay that'];
    }
    return [
        'values' => ['balance' => $balance - $amount],
        'send' => [['to' => $order['to'] ?? null, 'body' => $order]],
    ];
}

echo json_encode(handle(json_decode(file_get_contents('php://input'), true)));
