package durablekeys_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
)

func TestParseTrace(t *testing.T) {
	const traceID, parentID = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	const ids = "-" + traceID + "-" + parentID + "-"
	const valid = "00" + ids + "01"

	for header, want := range map[string]durablekeys.Trace{
		valid:                   valid,
		"00" + ids + "00":       "00" + ids + "00",
		"00" + ids + "03":       "00" + ids + "03",
		"01" + ids + "0b":       valid,
		"cc" + ids + "0a-later": "00" + ids + "00",

		"":                     "",
		valid[:54]:             "",
		valid + "-more":        "",
		valid + "," + valid:    "",
		valid + "\r\nA: b":     "",
		"01" + ids + "01later": "",
		"ff" + ids + "01":      "",
		strings.ToUpper(valid): "",
		"00-" + strings.Repeat("0", 32) + "-" + parentID + "-01": "",
		"00-" + traceID + "-0000000000000000-01":                 "",
	} {
		if got := durablekeys.ParseTrace(header); got != want {
			t.Errorf("%q gives %q, want %q", header, got, want)
		}
		if id := durablekeys.TraceIDIn([]byte(header)); string(id) != want.ID() {
			t.Errorf("%q has the ID %q", header, id)
		}
	}

	for n := range len(valid) {
		if damaged := valid[:n] + "\n" + valid[n+1:]; durablekeys.ParseTrace(damaged) != "" {
			t.Errorf("%q is accepted", damaged)
		}
	}
	if durablekeys.ParseTrace() != "" || durablekeys.ParseTrace(valid, valid) != "" {
		t.Error("a request without the header, or with two, has a trace")
	}
	if id := durablekeys.ParseTrace(valid).ID(); id != traceID || durablekeys.Trace("").ID() != "" {
		t.Errorf("the ID is %q", id)
	}
}

func TestParseTraceState(t *testing.T) {
	member := func(size int) string { return "k=" + strings.Repeat("v", size-2) }
	four := strings.Join([]string{member(128), member(127), member(127), member(127)}, ",")

	for name, c := range map[string]struct {
		values []string
		want   string
	}{
		"none":                    {nil, ""},
		"several headers":         {[]string{"ot=th:8,a=1", "", "b=2"}, "ot=th:8,a=1,b=2"},
		"white space":             {[]string{"a=1 \t, ,b@c=x y"}, "a=1,b@c=x y"},
		"a line break":            {[]string{"a=1\r\nHost: b"}, ""},
		"no ASCII":                {[]string{"a=1,b=é"}, ""},
		"a long member that fits": {[]string{member(512)}, member(512)},
		"long members go first":   {[]string{member(509), "a=1"}, "a=1"},
		"then the last ones":      {[]string{four, "a=1"}, four},
	} {
		if got := durablekeys.ParseTraceState(c.values...); string(got) != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
