package sim

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// The operator repairs keys of its own, which it calls tickets. A deletion would destroy the record that the other keys
// keep of their runs. This file has the model of a ticket, and its program.

const (
	ticketPrefix = "ticket-"
	// receiverSuffix makes the key that gets a ticket's messages.
	receiverSuffix = "-receiver"
)

func isTicket(key string) bool { return strings.HasPrefix(key, ticketPrefix) }

// ticketState is all that can be seen of a ticket.
type ticketState struct {
	// Count and Rings are its values. Rings counts the alarms that have taken effect.
	Count, Rings int
	HasAlarm     bool
	// Waiting counts the messages in its outbox, and Received those that have taken effect.
	Waiting, Received int
}

// ticketRequest is the path of a request to a ticket.
type ticketRequest string

const (
	readTicket ticketRequest = "/read"
	addOne     ticketRequest = "/add"
	// setFarAlarm sets an alarm that only a repair can make due, and sendFailing sends a message that fails until the operator retries it.
	setFarAlarm ticketRequest = "/alarm"
	sendFailing ticketRequest = "/send"
)

// afterRequest returns the state that a request leaves.
func (s ticketState) afterRequest(q ticketRequest) ticketState {
	switch q {
	case addOne:
		s.Count++
	case setFarAlarm:
		s.HasAlarm = true
	case sendFailing:
		s.Waiting++
	}
	return s
}

// afterRepair returns the state once a repair and the deliveries that it causes are over, or the kind of its refusal. count is the value of a Set.
func (s ticketState) afterRepair(action durablekeys.Action, count int) (next ticketState, refusal fsm.Kind) {
	needsAlarm := action == durablekeys.RingAlarm || action == durablekeys.CancelAlarm
	switch {
	case needsAlarm && !s.HasAlarm:
		return s, fsm.NotFound
	case action == durablekeys.Delete && s.Waiting > 0:
		return s, fsm.Conflict
	}

	switch action {
	case durablekeys.Set:
		s.Count = count
	case durablekeys.Delete:
		s = ticketState{Received: s.Received}
	case durablekeys.RingAlarm:
		s.Rings++
		s.HasAlarm = false
	case durablekeys.CancelAlarm:
		s.HasAlarm = false
	case durablekeys.RetryMessages:
		s.Received += s.Waiting
		s.Waiting = 0
	case durablekeys.DiscardMessages:
		s.Waiting = 0
	}
	return s, ""
}

// ticketTurn has the fields of a turn that the program of tickets reads.
type ticketTurn struct {
	ID, Key, Kind string
	Path          ticketRequest
	Alarm         time.Time
	Values        struct{ Count, Rings int }
}

// handle is the program of tickets and their receivers. Its runs are in no history.
func (o *operator) handle(_ string, text []byte) (_ *turnRun, reply []byte, err error) {
	var turn ticketTurn
	if err := json.Unmarshal(text, &turn); err != nil {
		return nil, nil, err
	}

	type object = map[string]any
	_, isFixed := o.fixedMessages.Load(turn.ID)
	var fields object
	switch {
	case turn.Kind == "alarm":
		fields = object{"values": object{"rings": turn.Values.Rings + 1}}
	case turn.Kind == "message" && !isFixed:
		fields = object{"status": http.StatusInternalServerError}
	case turn.Kind == "message", turn.Path == addOne:
		fields = object{"values": object{"count": turn.Values.Count + 1}}
	case turn.Path == setFarAlarm:
		fields = object{"alarm": (24 * time.Hour).Seconds()}
	case turn.Path == sendFailing:
		fields = object{"send": []object{{"to": turn.Key + receiverSuffix, "body": 1}}}
	default:
		fields = object{"body": ticketState{Count: turn.Values.Count, Rings: turn.Values.Rings, HasAlarm: !turn.Alarm.IsZero()}}
	}

	reply, err = json.Marshal(fields)
	return &turnRun{}, reply, err
}
