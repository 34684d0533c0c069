package htpasswd_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/input/htpasswd"
)

// hash was written by Apache's htpasswd -B.
const hash = "$2y$04$/wMCLTBYZr53jbASgzI9ie2x0YGU77UaGaK/RZaVeQvEAAUBewoCy"

func TestSpellingsOfOneFile(t *testing.T) {
	const plain = "anna:s3cr:et pw\nbjörn:" + hash + "\n"
	want := map[string]htpasswd.Password{"anna": {Text: "s3cr:et pw"}, "björn": {Text: hash, IsHash: true}}

	utf16 := "\xff\xfe"
	for _, r := range plain {
		utf16 += string([]byte{byte(r), 0})
	}
	for name, text := range map[string]string{
		"plain":            plain,
		"no final newline": strings.TrimSpace(plain),
		"CRLF":             strings.ReplaceAll(plain, "\n", "\r\n"),
		"CR":               strings.ReplaceAll(plain, "\n", "\r"),
		"joined with BOMs": "\ufeff" + strings.ReplaceAll(plain, "\n", "\n\ufeff"),
		"UTF-16":           utf16,
		"comments, blanks": "# staging\n\n" + strings.ReplaceAll(plain, "\n", " \t\u00a0\n\n  "),
	} {
		if got, err := htpasswd.Parse([]byte(text)); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestRefusalsQuoteNothing(t *testing.T) {
	for text, want := range map[string]string{
		"# hunter2\n":                   "has no line",
		"a:b\r\nhunter2\r\n":            "line 2 is not USER:PASSWORD",
		"hunter2:":                      "line 1 is not USER:PASSWORD",
		":hunter2":                      "line 1 is not USER:PASSWORD",
		"anna: hunter2":                 "space next to its colon",
		"an\tna:hunter2":                "control character",
		"hunter2:a\nhunter2:b":          "line 2 names the user of an earlier line",
		"anna:$apr1$hunter2$0123456789": "not bcrypt",
		"anna:{SHA}hunter2=":            "not bcrypt",

		"anna:" + strings.ReplaceAll(hash, "$", "$$"):      "not bcrypt",
		"anna:" + hash[:len(hash)-1]:                       "not bcrypt",
		"anna:" + strings.Replace(hash, "$04$", "$13$", 1): "cost is not from 4 to 12",
		strings.Repeat("a", 129) + ":hunter2":              "more than 128 bytes",
	} {
		_, err := htpasswd.Parse([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
