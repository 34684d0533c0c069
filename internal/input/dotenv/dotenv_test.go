package dotenv_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/input/dotenv"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
)

type env = map[string]string

var validFiles = map[string]env{
	"":                                    {},
	"A=1\nB=2":                            {"A": "1", "B": "2"},
	"\ufeffA=1\r\n\r\nB=2\r\n":            {"A": "1", "B": "2"},
	"A=1\rB=2\r":                          {"A": "1", "B": "2"},
	"A=1\n\ufeffB=2\n":                    {"A": "1", "B": "2"},
	"\xff\xfeA\x00=\x00\xe9\x00\n\x00":    {"A": "é"},
	"\xfe\xff\x00A\x00=\x00\xe9":          {"A": "é"},
	"# it's\n  # B=2\n\texport  A = 1 \n": {"A": "1"},
	"export=1\nexported=2":                {"export": "1", "exported": "2"},
	"A=1\nA=2":                            {"A": "2"},
	"A=\nB=''\nC= # none":                 {"A": "", "B": "", "C": ""},
	"A=#fff\nB=x#y\nC=two words # note":   {"A": "#fff", "B": "x#y", "C": "two words"},
	`A=a=b"c'd\n`:                         {"A": `a=b"c'd\n`},
	"A=$B\nC=\"${B} $(id)\"":              {"A": "$B", "C": "${B} $(id)"},
	`A=' \n # "x" \' # note`:              {"A": ` \n # "x" \`},
	`A="\"\\\n\t\$\d" # note`:             {"A": "\"\\\n\t$\\d"},
	"A=\"one\r\n# two\r\n\"\r\nB=2":       {"A": "one\n# two\n", "B": "2"},
}

// Each has "hunter2" where a password might be.
var invalidFiles = map[string]string{
	"A=1\nhunter2\n":             "line 2: expected NAME=VALUE",
	"A: hunter2":                 "line 1: expected NAME=VALUE",
	"A=1\r\n\r\nhunter2-x=1":     "line 3: expected NAME=VALUE",
	"1A=hunter2":                 "line 1: expected NAME=VALUE",
	"A='1\n2'\nB=\"hunter2\nC=3": "line 3: the value's quote is never closed",
	"A=\"hunter2\nB=\"hunter2\"": "line 1: text follows",
	"A='it's hunter2'":           "line 1: text follows",
	"A=“hunter2”":                "line 1: the value begins with a typographic quote",
	"A=1\nB=hunter2\xe9":         "line 2: the text is not UTF-8",
	"A=\x00hunter2":              "line 1: the text has a NUL byte",
	"\xff\xfeA\x00=\x00hunter2":  "line 1: the file begins as UTF-16",
}

func TestValidFiles(t *testing.T) {
	for text, want := range validFiles {
		got, err := dotenv.Read(strings.NewReader(text), "")
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestErrorsNameTheLineAndNoValue(t *testing.T) {
	for text, want := range invalidFiles {
		_, err := dotenv.Read(strings.NewReader(text), "")
		if err == nil || !strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestEveryFormGivesTheSameVariables(t *testing.T) {
	want := map[string]string{"CITY": "Zürich", "NOTE": "one\ntwo 😀"}
	for _, form := range textfiletest.Forms("# settings\nCITY=Zürich\nNOTE='one\ntwo 😀'\n") {
		got, err := dotenv.Read(bytes.NewReader(form.Data), "")
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: got %q, %v", form.Name, got, err)
		}
	}
}

func TestSizeLimit(t *testing.T) {
	full := "#" + strings.Repeat("x", dotenv.MaxSize-1)
	if _, err := dotenv.Read(strings.NewReader(full), ""); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	if _, err := dotenv.Read(strings.NewReader(full+"x"), ""); err == nil {
		t.Error("a file over the limit was read")
	}
}

// FuzzRead checks that whatever was read can be written with quotes and read again.
func FuzzRead(f *testing.F) {
	for text := range validFiles {
		f.Add(text)
	}
	for text := range invalidFiles {
		f.Add(text)
	}

	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\r", `\r`)
	f.Fuzz(func(t *testing.T, text string) {
		if len(text) > dotenv.MaxSize/4 {
			t.Skip("quoting might exceed the size limit")
		}

		first, err := dotenv.Read(strings.NewReader(text), "")
		if err != nil {
			syntax, is := errors.AsType[*textfile.Error](err)
			if !is || syntax.Line < 1 || syntax.Line > len(text) {
				t.Fatalf("an error without a line of the file: %v", err)
			}
			return
		}

		var written strings.Builder
		for name, value := range first {
			fmt.Fprintf(&written, "%s=\"%s\"\n", name, escape.Replace(value))
		}
		second, err := dotenv.Read(strings.NewReader(written.String()), "")
		if err != nil || !maps.Equal(first, second) {
			t.Fatalf("read %q, then %q, %v", first, second, err)
		}
	})
}
