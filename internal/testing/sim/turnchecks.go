package sim

import (
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/listledger"
)

// The checks of turns, beside linearizability, nothingIsLeft and those of alarms.
const (
	turnsAreSerial       = "a turn rests on the last one"
	turnsAreAtomic       = "a turn is atomic"
	responsesStay        = "no response is lost"
	errorsAreFinal       = "a failed turn has no effect"
	requestsHappenOnce   = "a request takes effect once"
	idsAreStable         = "a turn has one ID"
	messagesAreCommitted = "only committed messages are sent"
	messagesArrive       = "every message takes effect"
	messagesHappenOnce   = "a message takes effect once"
	messagesKeepOrder    = "messages keep their order"
	timersAreNotEarly    = "no timer is early"
)

// TurnStats count what the checks of turns had to check.
type TurnStats struct {
	// Requests, Messages and Alarms count those that have taken effect. Timers counts the messages that had to wait.
	Requests, Messages, Timers, Alarms int
	// These count calls: by the program's response, by those that have got an earlier call's, and by their errors.
	Reads, Refusals, Failures, Replays, Reused, Errors int
	// Unknown counts the calls with an unknown outcome, and UnknownApplied those of them that have taken effect.
	Unknown, UnknownApplied int
	// Discarded counts the replies that should have been committed and were not, and OnLostState the runs on their effects.
	Discarded, OnLostState int
	// Ordered counts the pairs of messages whose order was checked, and Overtaking those in which the later had to come first.
	Ordered, Overtaking int
	// Late counts the late responses that clients have got, by the kind of turn that gave them: request, message and alarm.
	Late [len(responders)]int
	// ToOtherGroups counts the messages that another group has got. Each has caused one that is forbidden.
	ToOtherGroups int
	// Repairs counts the operator's repairs that have changed a key: set, delete, ring, cancel, retry and discard.
	Repairs [len(repairActions)]int
	// Rounds counts the runs in rounds and batches.
	Rounds RoundStats
	// Results counts the tasks whose results were checked.
	Results   int
	Listeners ListenerStats
	Bookings  listledger.Stats
	Carts     CartStats
}

func (s *TurnStats) add(o TurnStats) {
	s.Requests += o.Requests
	s.Messages += o.Messages
	s.Timers += o.Timers
	s.Alarms += o.Alarms
	s.Reads += o.Reads
	s.Refusals += o.Refusals
	s.Failures += o.Failures
	s.Replays += o.Replays
	s.Reused += o.Reused
	s.Errors += o.Errors
	s.Unknown += o.Unknown
	s.UnknownApplied += o.UnknownApplied
	s.Discarded += o.Discarded
	s.OnLostState += o.OnLostState
	s.Ordered += o.Ordered
	s.Overtaking += o.Overtaking
	for n, count := range o.Late {
		s.Late[n] += count
	}
	s.Rounds.add(o.Rounds)
	s.ToOtherGroups += o.ToOtherGroups
	s.Results += o.Results
	s.Listeners.add(o.Listeners)
	s.Bookings.Add(o.Bookings)
	s.Carts.add(o.Carts)
	for n, count := range o.Repairs {
		s.Repairs[n] += count
	}
}

// turnCheck checks the history of all keys with turns.
type turnCheck struct {
	*turnHistory
	// effects has the runs that have taken effect, in the order in which they began. For one key, that is their order.
	effects   []*turnRun
	hasEffect map[*turnRun]bool

	stats *TurnStats
	firstViolations
}

// checkTurns checks the guarantee of turns. It needs the last reads, and a run without them has reported that.
func (r *Report) checkTurns() {
	if r.turns.lastReads == nil {
		return
	}

	c := &turnCheck{turnHistory: r.turns, hasEffect: map[*turnRun]bool{}, stats: &r.Stats.Turns, firstViolations: firstViolations{}}
	c.findEffects()
	c.checkCalls()
	c.checkRuns()
	c.checkEffects()
	c.checkMessages()
	c.checkOrders()
	r.Violations = append(r.Violations, slices.Sorted(maps.Values(c.firstViolations))...)

	for _, key := range slices.Sorted(maps.Keys(c.lastReads)) {
		if v := c.linearize(key); v.result != porcupine.Ok {
			r.bad = append(r.bad, v)
		}
	}
}

// findEffects takes the runs that write from the folders of the last reads. A refusal without values leaves only a receipt,
// so it counts if a client has got its response.
func (c *turnCheck) findEffects() {
	for _, last := range c.lastReads {
		for _, number := range last.folder {
			c.hasEffect[c.run(number)] = true
		}
	}
	for _, call := range c.calls {
		if r := call.response; r != nil && r.mayCommit() && !r.writes {
			c.hasEffect[r] = true
		}
	}

	c.effects = slices.DeleteFunc(slices.Clone(c.runs), func(r *turnRun) bool { return !c.hasEffect[r] })
}

// checkCalls checks that no client has seen a state that was lost later.
func (c *turnCheck) checkCalls() {
	for _, call := range c.calls {
		c.countCall(call)
		r := call.response
		if r == nil {
			continue
		}

		if r.mayCommit() && !c.hasEffect[r] {
			c.violate(responsesStay, "the effects are missing of %s", call)
		}
		if r.saw != nil && !c.hasEffect[r.saw] {
			c.violate(responsesStay, "%s has seen the lost %s", call, r.saw)
		}
	}
}

func (c *turnCheck) countCall(call *turnCall) {
	switch r, s := call.response, c.stats; {
	case call.isUnknown():
		s.Unknown++
	case call.kind == fsm.KeyReused:
		s.Reused++
	case r == nil:
		s.Errors++
	case r.call != call:
		s.Replays++
	case r.status >= http.StatusInternalServerError:
		s.Failures++
	case call.onlyReads:
		s.Reads++
	case r.status != http.StatusOK:
		s.Refusals++
	}
}

// causeOf returns what all runs of one turn share: a request, a message, or the run that has set an alarm.
func causeOf(r *turnRun) any {
	switch {
	case r.call != nil && r.call.isRepeatable:
		return r.call.turnRequest
	case r.call != nil:
		return r.call
	case r.message != nil:
		return r.message
	}
	return r.saw.alarmSetter()
}

// checkRuns checks what must hold also for a run that has no effect.
func (c *turnCheck) checkRuns() {
	firstOf := map[any]*turnRun{}
	for _, r := range c.runs {
		cause := causeOf(r)
		if firstOf[cause] == nil {
			firstOf[cause] = r
		}
		if first := firstOf[cause]; first.id != r.id {
			c.violate(idsAreStable, "%s has another ID than %s", r, first)
		}

		c.checkFolder(r)
		c.checkDue(r)
		if r.message != nil && !c.hasEffect[r.message.sender] {
			c.violate(messagesAreCommitted, "the sender has had no effect of %s", r)
		}

		if r.mayCommit() && r.writes && !c.hasEffect[r] {
			c.stats.Discarded++
		}
		if r.saw != nil && !c.hasEffect[r.saw] {
			c.stats.OnLostState++
		}
	}
}

// checkFolder checks that a run has got all values of the runs before it, and no others.
func (c *turnCheck) checkFolder(r *turnRun) {
	if r.folder == nil {
		return
	}

	var want []int
	for _, earlier := range r.saw.lineage() {
		want = append(want, earlier.number)
	}
	if !slices.Equal(r.folder, want) {
		c.violate(turnsAreAtomic, "the folder has %v and not %v in %s", r.folder, want, r)
	}
}

// checkDue checks that a message or an alarm is not early by the simulation's clock, with a margin for the nodes' clocks. An
// alarm rings and runs on one node, so one of the two clocks must have reached its time exactly.
func (c *turnCheck) checkDue(r *turnRun) {
	isEarly := func(due wakeUp, set *turnRun) bool { return due.after(set.at).Sub(r.at) > maxClockLead }

	if m := r.message; m != nil && isEarly(m.due, m.sender) {
		c.violate(timersAreNotEarly, "%s", r)
	}

	setter := r.saw.alarmSetter()
	if !r.isAlarm() || setter == nil {
		return
	}
	isDue := !r.at.Before(setter.alarm.at) || !r.clusterTime.Before(setter.alarm.at)
	if !isDue || isEarly(*setter.alarm, setter) {
		c.violate(alarmsAreNotEarly, "%s was set by %s", r, setter)
	}
}

// checkEffects checks that each key's effects form one line, that each was allowed, and that no alarm is left.
func (c *turnCheck) checkEffects() {
	lastOf, byCause, byID := map[string]*turnRun{}, map[any]*turnRun{}, map[string]*turnRun{}
	for _, r := range c.effects {
		c.countEffect(r)
		if r.writes && r.saw != lastOf[r.key] {
			c.violate(turnsAreSerial, "%s took effect after %s", r, lastOf[r.key])
		}
		if r.writes {
			lastOf[r.key] = r
		}

		isDenied := r.call != nil && !r.call.isUnknown() && r.call.response != r
		if isDenied || !r.mayCommit() {
			c.violate(errorsAreFinal, "%s took effect; %v", r, r.call)
		}

		earlier, sameID := byCause[causeOf(r)], byID[r.id]
		switch {
		case earlier != nil && r.call != nil:
			c.violate(requestsHappenOnce, "%s took effect after %s", r, earlier)
		case earlier != nil && r.message != nil:
			c.violate(messagesHappenOnce, "%s took effect after %s", r, earlier)
		case sameID != nil:
			c.violate(idsAreStable, "%s has the ID of another turn: %s", r, sameID)
		}
		byCause[causeOf(r)], byID[r.id] = r, r
	}

	for _, last := range c.lastReads {
		if setter := last.saw.alarmSetter(); setter != nil {
			c.violate(alarmsAreDelivered, "no turn has taken effect for the alarm of %s", setter)
		}
	}
}

func (c *turnCheck) countEffect(r *turnRun) {
	switch s := c.stats; {
	case r.isAlarm():
		s.Alarms++
	case r.message != nil:
		s.Messages++
		if r.message.due.after(r.message.sender.at).After(r.message.sender.at) {
			s.Timers++
		}
	case r.call.isUnknown():
		s.Requests++
		s.UnknownApplied++
	default:
		s.Requests++
	}
}

// arrivedMessage is a message that has taken effect.
type arrivedMessage struct {
	*turnMessage
	receiver *turnRun
	// committedBy is a time by which the sender's reply had been applied.
	committedBy time.Time
}

// checkMessages checks that all messages have taken effect, in the order of their pair of keys.
func (c *turnCheck) checkMessages() {
	receivers, committedBy := map[*turnMessage]*turnRun{}, map[*turnRun]time.Time{}
	for _, r := range slices.Backward(c.runs) {
		committedBy[r.saw] = r.at
		if r.message != nil && c.hasEffect[r] {
			receivers[r.message] = r
		}
	}

	pairs := map[[2]string][]arrivedMessage{}
	for _, sender := range c.effects {
		for _, m := range sender.sent {
			if receivers[m] == nil {
				c.violate(messagesArrive, "no turn has taken effect for %s", m)
				continue
			}

			arrived, pair := arrivedMessage{m, receivers[m], committedBy[sender]}, [2]string{sender.key, m.to}
			for _, earlier := range pairs[pair] {
				c.checkOrder(earlier, arrived)
			}
			pairs[pair] = append(pairs[pair], arrived)
		}
	}
}

// checkOrder checks two messages of a pair, of which a was sent first. Their due times are known only within bounds, so it
// skips those that either order could be right for.
func (c *turnCheck) checkOrder(a, b arrivedMessage) {
	hasNoTimes := a.due.at.IsZero() && b.due.at.IsZero()
	isNeverLater := a.due.delay <= b.due.delay && !a.due.at.After(b.due.at)

	first, second := a, b
	switch {
	case isNeverLater || a.isSurelyDueBefore(b):
	case b.isSurelyDueBefore(a) || (hasNoTimes && a.sender == b.sender):
		first, second = b, a
		c.stats.Overtaking++
	default:
		return
	}

	c.stats.Ordered++
	if second.receiver.number < first.receiver.number {
		c.violate(messagesKeepOrder, "%s took effect before %s", second.receiver, first.receiver)
	}
}

// isSurelyDueBefore compares the latest due time that a message can have with the earliest of another.
func (m arrivedMessage) isSurelyDueBefore(other arrivedMessage) bool {
	latest := m.due.after(m.committedBy.Add(maxClockLead))
	earliest := other.due.after(other.sender.clusterTime.Add(-maxClockLead))
	return !m.committedBy.IsZero() && latest.Before(earliest)
}
