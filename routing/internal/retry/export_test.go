package retry

import (
	"slices"

	"github.com/pacelinehq/paceline/routing/http1"
)

// Spend is budget.spend.
func (b *Budget) Spend() bool { return b.spend(false) }

// Machine is the machine of retries with a budget of its own. It speaks in the names of outcomes and steps.
type Machine struct {
	a Attempts
	b Budget
}

var (
	// Outcomes names the outcomes.
	Outcomes = []string{
		Answered: "answered", BadStatus: "badStatus", Unanswered: "unanswered", Stale: "stale", Hung: "hung", ClientGone: "clientGone",
		Invalid: "invalid", CutOff: "cutOff", StreamReset: "streamReset", Unsendable: "unsendable", TimedOut: "timedOut", TryTimedOut: "tryTimedOut",
		Refused: "refused", Unreachable: "unreachable", Starved: "starved", RefusedByOwner: "refusedByOwner", RefusedBodyLost: "refusedBodyLost",
		NoInstance: "noInstance", NoQuorum: "noQuorum", PauseOver: "pauseOver", WaitFailed: "waitFailed",
	}
	steps = []string{
		TryFirst: "tryFirst", TryOther: "tryOther", TrySame: "trySame",
		WaitForInstance: "waitForInstance", WaitForCapacity: "waitForCapacity", Answer: "answer",
	}
)

// NewMachine is New, with a budget for so many retries.
func NewMachine(req *http1.Request, retries int) *Machine {
	a := &Machine{a: New(req)}
	a.b.tokens.Store(int64(retries)*budgetUnit - budgetFirst)
	return a
}

// Next is attempts.next, for a service that allows so many attempts and has so many instances.
func (a *Machine) Next(name string, attempts, instances int) string {
	o := slices.Index(Outcomes, name)
	if o < 0 {
		panic("no such outcome: " + name)
	}
	return steps[a.a.Next(Outcome(o), Allowance{Attempts: attempts, HasUntried: a.a.inRound+1 < instances, Budget: &a.b})]
}

// Last names the outcome that the answer is about.
func (a *Machine) Last() string { return Outcomes[a.a.last] }

// Costs returns how many retries were paid, free, and denied by the budget.
func (a *Machine) Costs() [3]uint64 {
	return [3]uint64{a.b.granted.Load() - a.b.free.Load(), a.b.free.Load(), a.b.denied.Load()}
}
