<?php
// Runs each turn-*.json in this folder, which "paceline durable save-turn" writes. handler_test.php includes this file.
// The handler's own calls to the outside do happen, with the turn's real id.

// A warning fails a turn, as it does in main.php.
set_error_handler(function (int $level, string $message, string $file, int $line): bool {
    if ((error_reporting() & $level & ~E_DEPRECATED) === 0) {
        return false;
    }
    throw new ErrorException($message, 0, $level, $file, $line);
});

foreach (preg_grep('/^turn-.*\.json$/', scandir(__DIR__)) as $file) {
    echo "running $file\n";
    $text = file_get_contents(__DIR__ . "/$file");
    $turn = json_decode($text, true, flags: JSON_THROW_ON_ERROR);
    $isTask = $turn['kind'] === 'task';
    if ($isTask && getenv('RUN_SAVED_TASKS') !== '1') {
        throw new RuntimeException('this task would call the outside again; RUN_SAVED_TASKS=1 allows it');
    }

    $reply = handle($turn);
    json_encode($reply, JSON_THROW_ON_ERROR);

    $status = $reply['status'] ?? 200;
    $hasClient = in_array($turn['kind'], ['request', 'open', 'frame'], true);
    check("its status $status is no failure", $status < ($hasClient ? 500 : 300), true);
    check('it does not give up', ($reply['error'] ?? null) ?: null, null);
    check('no task lacks its result', $isTask && !isset($reply['result']), false);
    check('the file has all its reads', ($reply['read'] ?? null) ?: null, null);
    check('it needs no credential that is REDACTED', in_array($status, [401, 403]) && str_contains($text, 'REDACTED'), false);
}
