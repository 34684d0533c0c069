package termtext_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/text/termtext"
)

func TestLogWriter(t *testing.T) {
	for in, want := range map[string]string{
		"plain\tä€\r\n":                          "plain\tä€\r\n",
		"\x1b[1;31mred\x1b[0m\n":                 "\x1b[1;31mred\x1b[0m\n",
		"\x1b]0;title\x07\n":                     "^[]0;title^G\n",
		"\x1b[2J\x1b[1A gone\n":                  "^[[2J^[[1A gone\n",
		"\x1b]52;c;bHM=\x1b\\":                   "^[]52;c;bHM=^[\\",
		"\u009b2J \u00a0 é\b\x7f":                "\\u009b2J \u00a0 é^H^?",
		"a\u202eb\u2066\x9b2J":                   `a\u202eb\u2066\x9b2J`,
		"\x1b\x1b[m":                             "^[\x1b[m",
		"\x1b[" + strings.Repeat("1;", 40) + "m": "^[[" + strings.Repeat("1;", 40) + "m",
	} {
		for _, portion := range []int{1, 3, 1000} {
			var out strings.Builder
			w := termtext.NewLogWriter(&out)
			for rest := in; rest != ""; {
				n := min(portion, len(rest))
				if _, err := w.Write([]byte(rest[:n])); err != nil {
					t.Fatal(err)
				}
				rest = rest[n:]
			}
			if out.String() != want {
				t.Errorf("%q, %d bytes at a time: got %q, want %q", in, portion, out.String(), want)
			}
		}
	}
}
