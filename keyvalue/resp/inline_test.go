package resp_test

import (
	"strings"
	"testing"
)

// The responses are those of redis-server 7.0.
func TestQuotedInlineCommands(t *testing.T) {
	const unbalanced = "-ERR Protocol error: unbalanced quotes in request"

	inCluster(t, func(t *testing.T, p *ports) {
		for line, want := range map[string]string{
			`ECHO "two words"`:            `"two words"`,
			` "ECHO"	'two words' `:        `"two words"`,
			`ECHO ""`:                     `""`,
			`ECHO "\x41\xff\xzz\n\"\\\q"`: `"A\xffxzz\n\"\\q"`,
			`ECHO 'it\'s \n "x"'`:         `"it's \\n \"x\""`,
			`ECHO a"b c"`:                 `"ab c"`,
			"ECHO a\u00a0b":               `"a\u00a0b"`,
			`ECHO "open`:                  unbalanced,
			`ECHO "open\"`:                unbalanced,
			`ECHO "a"b`:                   unbalanced,
			`ECHO it's`:                   unbalanced,
		} {
			got, err := ask(p.dial(line, p.plain), line+"\r\n", 1)
			if strings.TrimSpace(got) != want {
				t.Errorf("%s returns %s (%v), want %s", line, got, err, want)
			}
		}
	})
}
