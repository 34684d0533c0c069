<?php
// Lets a test take requests across keys and groups; see "paceline flow --help".

/** Keeps the keys of the services in this folder and in any others, for as long as it exists. */
final class Flow
{
    /** @var array<string, callable> for the groups that $handle does not serve */
    public array $handlers = [];
    private Closure $handle;
    private mixed $process;
    private ?array $pipes = null;

    /** Reports whether flows can run, and prints why if they cannot. */
    public static function isAvailable(): bool
    {
        $isAvailable = (bool) shell_exec('command -v paceline');
        echo $isAvailable ? '' : "skipped: a flow needs paceline on the PATH\n";
        return $isAvailable;
    }

    public function __construct(callable $handle, string ...$folders)
    {
        // A warning fails a turn, as it does in main.php.
        set_error_handler(fn (int $level, string $message, string $file, int $line): bool =>
            error_reporting() & $level & ~E_DEPRECATED ? throw new ErrorException($message, 0, $level, $file, $line) : false);

        $this->handle = Closure::fromCallable($handle);
        $this->process = proc_open(['paceline', 'flow', '.', ...$folders], [['pipe', 'r'], ['pipe', 'w']], $this->pipes, __DIR__);
    }

    /** Returns status, headers, body and text. The named arguments are group, headers, body and text. */
    public function request(string $key, string $method, string $path, mixed ...$fields): array
    {
        $fields['headers'] = (object) ($fields['headers'] ?? []);
        return $this->step(['key' => $key, 'method' => $method, 'path' => $path] + $fields);
    }

    /** Moves the clock, and runs the alarms, timers and tasks that become due. */
    public function wait(float $seconds): void
    {
        $this->step(['wait' => $seconds]);
    }

    private function step(array $step): ?array
    {
        $line = $this->exchange($step);
        while (isset($line['turn'])) {
            $line = $this->exchange(($this->handlers[$line['group']] ?? $this->handle)($line['turn']));
        }
        if (isset($line['error'])) {
            throw new RuntimeException($line['error']);
        }
        return $line['response'] ?? null;
    }

    private function exchange(array $value): array
    {
        fwrite($this->pipes[0], json_encode((object) $value, JSON_THROW_ON_ERROR) . "\n");
        return json_decode(fgets($this->pipes[1]) ?: '{"error": "paceline flow has ended"}', true, flags: JSON_THROW_ON_ERROR);
    }
}
