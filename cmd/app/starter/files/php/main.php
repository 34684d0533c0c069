<?php
// The entry point of PHP's web server, which passes each turn to handler.php.

set_time_limit(0); // The node times each turn. PHP's default would end a task after 30 s of computing.

set_error_handler(function (int $level, string $message, string $file, int $line): bool {
    if ((error_reporting() & $level & ~E_DEPRECATED) === 0) {
        return false;
    }
    throw new ErrorException($message, 0, $level, $file, $line);
});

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

// The output of echo and var_dump goes to the log, because it would corrupt the reply.
ob_start();
$reply = '';
try {
    if (is_file(__DIR__ . '/vendor/autoload.php')) { // Composer's packages
        require __DIR__ . '/vendor/autoload.php';
    }
    require __DIR__ . '/handler.php';

    if ($_SERVER['REQUEST_METHOD'] === 'POST') {
        $fields = handle(read_turn()) ?? throw new UnexpectedValueException('the handler has returned nothing; return []');
        $reply = json_encode((object) $fields, JSON_THROW_ON_ERROR);
    } elseif ($_SERVER['REQUEST_URI'] !== '/healthz') {
        http_response_code(404);
    }
} catch (Throwable $error) {
    echo $error, "\n";
    http_response_code(500);
}
file_put_contents('php://stderr', ob_get_clean());
header('Content-Length: ' . strlen($reply));
echo $reply;
