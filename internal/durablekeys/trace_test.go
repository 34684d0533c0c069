package durablekeys_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/durablekeys"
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
