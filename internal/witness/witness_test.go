package witness_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/witness"
)

func TestVerdicts(t *testing.T) {
	// A request is its client's name, then + if it was served or - if it failed. A capital letter begins a session.
	// One request ends each second. Failures count for 3 s, and state for 6 s.
	for requests, want := range map[string]witness.Verdict{
		"a- a- a-":                   witness.NobodyElse,
		"A+ a+ a- a-":                witness.NobodyElse,
		"b+ a- a-":                   witness.Unproven,
		"B+ a- a-":                   witness.Unproven,
		"b+ a+ a+ a+ a-":             witness.Unproven,
		"b+ a- b- a- a-":             witness.Confirmed,
		"b+ b- a- a- a- a-":          witness.Unproven,
		"b+ a- a- a- a- a- a- a- a-": witness.NobodyElse,
		"b+ C- D- E-":                witness.Unproven,
		"b+ a- C- D-":                witness.Unproven,
		"B+ C+ D- E-":                witness.NobodyElse,
	} {
		var log witness.Log
		var now time.Duration
		for r := range strings.FieldsSeq(requests) {
			now += time.Second
			name := strings.ToLower(r[:1])
			log.Note(witness.Named(name), name != r[:1], r[1] == '-', now)
		}

		if got, _ := log.Read(now, 3*time.Second, 6*time.Second).Judge(); got != want {
			t.Errorf("%s: the verdict is %d, want %d", requests, got, want)
		}
	}
}
