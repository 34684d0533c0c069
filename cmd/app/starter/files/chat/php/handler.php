<?php
// A chat. Each room is a durable key, and what happens on its WebSockets are turns.
//
// "paceline docs listeners" explains them.
// Any client can enter any room under any name, so a real chat would check the headers of "open".

/** Returns the changes to the room, and the frames that Paceline sends after their commit. */
function handle(array $turn): array
{
    ['posts' => $posts, 'present' => $present] = $turn['values'] + ['posts' => [], 'present' => []];

    switch ($turn['kind']) {
        case 'open': // the body is the first frame
            parse_str($turn['query'], $query);
            $present[$turn['listener']] = $name = shorten($query['name'] ?? null, 40) ?? 'guest';
            return ['values' => ['present' => $present], 'body' => ['posts' => $posts, 'present' => $present],
                'attachment' => $name, 'publish' => [['body' => ['present' => [$turn['listener'] => $name]]]]];
        case 'frame':
            $post = ['name' => $turn['attachment'], 'text' => shorten($turn['text'], 280) ?? ''];
            return ['values' => ['posts' => [...array_slice($posts, -49), $post]], 'publish' => [['body' => ['posts' => [$post]]]]];
        case 'close': // comes once for each opening, even if its node has died
            unset($present[$turn['listener']]);
            return ['values' => ['present' => $present ?: null], 'publish' => [['body' => ['present' => [$turn['listener'] => null]]]]];
    }
    // Refuse an unknown message, so that it waits for a version that knows it.
    // It holds up later messages between the same two keys.
    if ($turn['kind'] !== 'request') {
        return ['status' => 400];
    }
    return ['headers' => ['Content-Type' => 'text/html; charset=utf-8'], 'text' => file_get_contents(__DIR__ . '/page.html')];
}

/** Returns the first characters of a text in UTF-8, or null. Unlike mb_substr, it needs no extension. */
function shorten(mixed $text, int $length): ?string
{
    return is_string($text) && preg_match("/^.{1,$length}/su", $text, $match) ? $match[0] : null;
}
