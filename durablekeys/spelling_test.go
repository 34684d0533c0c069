package durablekeys_test

import (
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
)

func TestSpellings(t *testing.T) {
	for _, c := range []struct {
		json, short string
		isUnpaired  bool
	}{
		{"{ \"a b\" :\r\n\t[1.0, 2e3] }", `{"a b":[1.0,2e3]}`, false},
		{`"\u00e9\u003C\/\ud83d\ude00\ufffd"`, "\"é</😀\ufffd\"", false},
		{`["\u0022 \u005c", "\u000a\n\u0001"]`, `["\" \\","\n\n\u0001"]`, false},
		{`["\\ud83d \\", "\" "]`, `["\\ud83d \\","\" "]`, false},
		{`"a\ud83d"`, `"a\ud83d"`, true},
		{`"\ude00\ud83d\u0041"`, `"\ude00\ud83dA"`, true},
		{`"\ud83d\ud83d\ude00"`, `"\ud83d😀"`, true},
	} {
		if got := durablekeys.Shorten([]byte(c.json)); string(got) != c.short {
			t.Errorf("%s has become %s, want %s", c.json, got, c.short)
		}
		if got := durablekeys.HasUnpairedSurrogate([]byte(c.json)); got != c.isUnpaired {
			t.Errorf("%s has an unpaired surrogate: %v", c.json, got)
		}
	}
}
