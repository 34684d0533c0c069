package htpasswd_test

import (
	"encoding/base64"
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
		"a\x00:\x00b\x00":               "UTF-16 without a byte order mark",
		"a:b\nc:hunter2\xe9":            "line 2: the text is not UTF-8",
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

func TestUnsupportedHashesAreRefusedAndLockOutNobodyElse(t *testing.T) {
	const hex = "0123456789abcdef0123456789abcdef"
	encoded := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

	for password, want := range map[string]string{
		"Staging area:" + hex: "htdigest",
		"realm:" + hex + hex:  "htdigest",

		encoded(hash):             "base64",
		encoded(hash + "\n"):      "base64",
		encoded("anna:" + hash):   "base64",
		encoded(hash)[:76]:        "base64",
		encoded("{SHA}" + hex):    "base64",
		encoded("$apr1$s$" + hex): "base64",

		`"` + hash + `"`:                    "quotes",
		strings.ReplaceAll(hash, "$", `\$`): "escapes",
		"realm:" + hash:                     "other text",
		"!$6$salt$" + hex:                   "not bcrypt",
		"bcrypt_sha256$" + hash:             "not bcrypt",
		"pbkdf2_sha256$600000$salt$" + hex:  "not bcrypt",
		"scrypt:32768:8:1$salt$" + hex:      "not bcrypt",
		"*" + strings.Repeat("A1", 20):      "not bcrypt",

		"argon2$argon2id$v=19$m=102400,t=2,p=8$c2FsdA$" + hex: "not bcrypt",
	} {
		value := []byte("bob:s3cret\nanna:" + password)
		_, err := htpasswd.Check(value)
		if err == nil || !strings.HasPrefix(err.Error(), "line 2 ") || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), password) {
			t.Errorf("%s: %v, want %q", password, err, want)
		}

		if got, err := htpasswd.Parse(value); err != nil || !maps.Equal(got, map[string]htpasswd.Password{"bob": {Text: "s3cret"}}) {
			t.Errorf("%s, stored earlier: %v, %v", password, got, err)
		}
		if got, err := htpasswd.Parse([]byte("anna:" + password)); err == nil {
			t.Errorf("%s, alone: %v", password, got)
		}
	}
}

func TestWhatMayBeAPasswordIsAccepted(t *testing.T) {
	for password, warns := range map[string]bool{
		"abJnggxhB/yWI":        true, // htpasswd -d
		"abJnggxhB/yWI:Anna":   true,
		"_J9..rasmBYk8r9AiWNc": true,

		"abJnggxhB/yWJ":                    false,
		"correct horse":                    false,
		"0123456789abcdef0123456789abcdef": false,
		"q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQ": false,
		"pa$5$word":                        false,
		"a:b:c":                            false,
		hash:                               false,
	} {
		value := []byte("# users\nanna:" + password)
		warning, err := htpasswd.Check(value)
		if err != nil || strings.HasPrefix(warning, "line 2 looks like a DES hash") != warns || strings.Contains(warning, password) {
			t.Errorf("%s: %q, %v", password, warning, err)
		}
		if got, err := htpasswd.Parse(value); err != nil || got["anna"].Text != password {
			t.Errorf("%s: %v, %v", password, got, err)
		}
	}
}
