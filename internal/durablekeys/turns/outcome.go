package turns

import (
	"cmp"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
)

// Outcome is how a turn has ended.
type Outcome struct {
	Group, Key string
	// Fields are the members of the turn's JSON that describe its cause, without braces.
	Fields []byte
	// Status is that of the reply. Without an error, 0 means that the turn has taken effect before, and has not run.
	Status int
	// Response is the reply as a response of HTTP/1.1.
	Response []byte
	// Effects are empty unless they are committed.
	Effects entries.Effects
	Err     error
	// Ending is the JSON of the result that a task has replied, or its error if it GaveUp.
	Ending string
	GaveUp bool
}

// runsAgain reports whether an error only puts a turn off: to the next leader, or until its key is resumed.
func runsAgain(err error) bool { return isTransient(err) || fsm.KindOf(err) == durablekeys.Paused }

// noteOutcome keeps the result of a run until its commit is known. A run that is repeated has none.
func (t *turn) noteOutcome(effects entries.Effects, err error) {
	if t.cfg.Observe == nil || runsAgain(err) {
		return
	}

	o := Outcome{Group: t.group, Key: t.Key, Fields: t.fields, Status: t.status, Response: t.response, Err: err}
	if t.commits(t.status) {
		o.Effects = effects
	}
	t.unreported = append(t.unreported, o)
}

// reportOutcomes passes the kept results to the observer, given how the wait for their commit has ended.
func (t *turn) reportOutcomes(waitErr error) {
	for _, o := range t.unreported {
		o.Err = cmp.Or(waitErr, o.Err)
		if o.Err != nil {
			o.Effects = entries.Effects{}
		}
		t.cfg.Observe(o)
	}
	t.unreported = nil
}
