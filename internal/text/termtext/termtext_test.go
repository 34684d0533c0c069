package termtext_test

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/internal/text/termtext"
)

func TestField(t *testing.T) {
	for text, want := range map[string]string{
		"Zürich 日本 👩\u200d💻 \ufffd": "Zürich 日本 👩\u200d💻 \ufffd",
		"a\nb\r\tc":                 `a\nb\r\tc`,
		"\x1b[2J\x7f\u009b\x9b":     `\u001b[2J\u007f\u009b\x9b`,
		"\u202e\u2066\u2028":        `\u202e\u2066\u2028`,
	} {
		if got := termtext.Field(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func FuzzWriter(f *testing.F) {
	f.Add("é\u009b\x1b]0;title\a\u202e😀\xf0\x9f", uint8(3))

	f.Fuzz(func(t *testing.T, text string, cut uint8) {
		text = strings.ReplaceAll(text, "\t", " ") + "\n"
		at := int(cut) % len(text)

		var out strings.Builder
		w := &termtext.Writer{To: &out}
		_, _ = w.Write([]byte(text[:at]))
		_, _ = w.Write([]byte(text[at:]))

		got := out.String()
		hasControl := strings.ContainsFunc(got, func(c rune) bool { return unicode.IsControl(c) && c != '\n' })
		if got != termtext.Lines(text) || hasControl || !utf8.ValidString(got) {
			t.Fatalf("%q, cut at %d: got %q", text, at, got)
		}
	})
}
