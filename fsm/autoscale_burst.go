package fsm

import "slices"

// Burst is the demand on a group within one second, between two regular evaluations.
type Burst struct {
	// Requests is the requests per second that arrived at all proxies.
	Requests float64 `json:"requests,omitempty"`
	// Waiting is the number of requests that wait.
	Waiting float64 `json:"waiting,omitempty"`
}

// The values of [Observation.SlowScaleIn].
const (
	// SlowForSessions is for a group whose sessions are tied to instances.
	SlowForSessions = "sessions"
	// SlowForConnections is for a group with open tunnels, TCP connections or event streams.
	SlowForConnections = "connections"
	// SlowForUnknownStartup is for a group without a health check, whose instances count as healthy at once.
	SlowForUnknownStartup = "unknownStartup"
)

// IsBurst reports whether this is the observation of an extra evaluation for a burst.
func (o *Observation) IsBurst() bool { return o.Burst.Requests > 0 }

// amended returns the last regular evaluation with the outcome of a burst. It keeps its time, its
// readings, its breaches and what it has learned, because the next one counts from these.
func (e *Evaluation) amended(burst *Evaluation) Evaluation {
	out := *e
	out.Burst, out.Clamps, out.Winner = burst.Burst, burst.Clamps, burst.Winner
	out.From, out.Need, out.To = burst.From, burst.Need, burst.To
	out.ShrinkWindow, out.RegretWindow = burst.ShrinkWindow, burst.RegretWindow

	out.Findings = slices.Clone(e.Findings)
	for k := range out.Findings {
		f := &out.Findings[k]
		switch {
		case f.Policy == burst.Winner:
			won := burst.Finding(f.Policy)
			f.Verdict, f.Size, f.Load = won.Verdict, won.Size, won.Load
		case f.Verdict == VerdictWon:
			f.Verdict = VerdictProposed
		}
	}
	return out
}
