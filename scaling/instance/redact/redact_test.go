package redact_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/instance/redact"
)

func TestText(t *testing.T) {
	instanceToken, _ := fsm.NewInstanceToken("01J8ZQ4T6V", [16]byte{1})
	userToken, _ := fsm.NewTokenText("ci", [32]byte{1}, make([]byte, 16))

	for name, c := range map[string]struct{ secret, text, want string }{
		"plain":              {"hunter2", "postgres://billing:hunter2@db hunter2", "postgres://billing:[secret]@db [secret]"},
		"trailing newline":   {"hunter2\n", "pw=hunter2;", "pw=[secret];"},
		"one line of many":   {"{\n  key: abcdef\n}", "bad {key: abcdef}", "bad {[secret]}"},
		"query":              {"p@ss w/rd", "?pw=p%40ss+w%2Frd&", "?pw=[secret]&"},
		"encodeURIComponent": {"p@ss w/rd", "u:p%40ss%20w%2Frd@db", "u:[secret]@db"},
		"Python's quote":     {"p@ss w/rd", "u:p%40ss%20w/rd@db", "u:[secret]@db"},
		"JSON":               {`a"b\<c`, `{"pw":"a\"b\\<c"} "a\"b\\\u003cc"`, `{"pw":"[secret]"} "[secret]"`},
		"JSON in ASCII":      {"paßwort", `"pa\u00dfwort"`, `"[secret]"`},
		"Python's repr":      {`Tr0ub'4dör"Zq9xK`, `'Tr0ub\'4dör"Zq9xK' b'Tr0ub\'4d\xc3\xb6r"Zq9xK'`, `'[secret]' b'[secret]'`},
		"repr with escapes":  {"it's\\a\tb\u00a0\u200bé", `"it's\\a\tb\xa0\u200bé" b"it's\\a\tb\xc2\xa0\xe2\x80\x8b\xc3\xa9"`, `"[secret]" b"[secret]"`},
		"repr of Unicode 15": {"hé\U0001fae9ter2", `'hé\U0001fae9ter2'`, `'[secret]'`},
		"password of a URL":  {"postgres://billing:hunter2@db", "bad password hunter2 for billing", "bad password [secret] for billing"},
		"too short":          {"on", "connection", "connection"},
		"empty":              {"", "text", "text"},
		"secret of a turn":   {"", "Paceline-Shard-Secret: " + fsm.TurnSecret([]byte{1}) + "\r\n", "Paceline-Shard-Secret: [secret]\r\n"},
		"tokens":             {"", "a " + instanceToken + " b " + userToken + " c", "a [secret] b [secret] c"},
	} {
		if got := redact.New([]byte(c.secret)).Text(c.text); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestBase64AtEveryOffset(t *testing.T) {
	const secret = "correct horse?>battery"
	for _, user := range []string{"", "a", "a:", "ab:"} {
		for _, enc := range []*base64.Encoding{base64.StdEncoding, base64.URLEncoding} {
			got := redact.New([]byte(secret)).Text(enc.EncodeToString([]byte(user + secret + "\n")))
			if !strings.Contains(got, redact.Mask) || len(got) > len(redact.Mask)+10 {
				t.Errorf("after %q: %s", user, got)
			}
		}
	}
}

func TestOverlappingSecrets(t *testing.T) {
	if got := redact.New([]byte("abcdef"), []byte("defghi")).Text("<abcdefghi>"); got != "<[secret]>" {
		t.Error(got)
	}
}

func TestTailMasksCutSecrets(t *testing.T) {
	if got := redact.New([]byte("hunter2-hunter3")).Tail("hunter2-hunter3 and hunter2-h", 5); got != "[secret] and [secret]" {
		t.Error(got)
	}
}

func TestOverwrite(t *testing.T) {
	for name, c := range map[string]struct {
		secret, text string
		from         int
		isCut        bool
		want         string
	}{
		"whole":             {secret: "hunter2", text: "pw=hunter2;", want: "pw=*******;"},
		"encoded":           {secret: "p@ss", text: "u:p%40ss@db", want: "u:******@db"},
		"line ends stay":    {secret: "abcd\r\ne\nf", text: "abcd\r\ne\nf.", want: "****\r\n*\n*."},
		"begins earlier":    {secret: "hunter2", text: "pw=hunter2;", from: 9, want: "*;"},
		"unfinished":        {secret: "hunter2", text: "pw=hunt", want: "pw=****"},
		"remainder":         {secret: "hunter2", text: "ter2;", isCut: true, want: "****;"},
		"a log's beginning": {secret: "password", text: "word;", want: "word;"},
		"instance's token":  {text: "a pli_i1_Ab", want: "a *********"},
		"user's token":      {text: "a pl_ci_Ab", want: "a ********"},
		"turn's secret":     {text: "a plturn_0f", want: "a *********"},
		"no token":          {text: "a pl_ci_Ab\n", want: "a pl_ci_Ab\n"},
	} {
		if got := redact.New([]byte(c.secret)).Overwrite(c.text, c.from, c.isCut); string(got) != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// Whichever way a long value is split into two reads, at most its first three bytes show.
func TestOverwriteInTwoReads(t *testing.T) {
	value := "BEGIN" + strings.Repeat("x", 400) + "END"
	m := redact.New([]byte(value))
	text := strings.Repeat(".", 1000) + value + "."

	for split := range len(text) {
		from := max(0, split-m.Reach())
		shown := string(m.Overwrite(text[:split], 0, false)) + string(m.Overwrite(text[from:], split-from, from > 0))
		if len(shown) != len(text) || strings.Count(shown, "*") < len(value)-3 || strings.Count(shown, ".") != 1001 {
			t.Fatalf("split at %d: %s", split, shown)
		}
	}
}
