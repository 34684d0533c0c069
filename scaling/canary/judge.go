package canary

import "github.com/pacelinehq/paceline/fsm"

// Outcome is the kind of a verdict.
type Outcome int

// The outcomes.
const (
	// Undecided needs more requests.
	Undecided Outcome = iota
	// Sound has had enough requests, and shows no harm.
	Sound
	// Failing gives more errors than its baseline, or was ejected.
	Failing
	// Slow answers more slowly than its baseline.
	Slow
)

// Verdict is what a tally says of a canary.
type Verdict struct {
	Outcome Outcome
	// Reason explains every outcome but Sound.
	Reason           string
	Canary, Baseline fsm.Measurement
}

// Judge compares a canary with its baseline. old names the baseline's version in the reason, as in "v7".
func Judge(t *Tally, old string) Verdict { return Verdict{} }
