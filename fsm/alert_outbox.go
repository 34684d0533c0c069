package fsm

import (
	"fmt"
	"time"

	"github.com/zeebo/xxh3"
)

// The types of a [Notification].
const (
	// NotifyFiring reports a problem or warning that has lasted.
	NotifyFiring = "firing"
	// NotifyResolved reports its end.
	NotifyResolved = "resolved"
	// NotifyFailed reports a failed rollout or run. No event follows it.
	NotifyFailed = "failed"
	// NotifyTest is sent on request, and is never stored.
	NotifyTest = "test"
)

// MaxOutbox is how many undelivered events a notifier keeps. Beyond it the oldest are dropped and counted.
const MaxOutbox = 2 * MaxAlerts

// Notification is an event in a notifier's outbox.
type Notification struct {
	Notifier string `json:"notifier"`
	// Seq orders the outbox. It is a revision of the state, so no restore or new notifier repeats it.
	Seq uint64 `json:"seq"`
	// ID is the same in each attempt to deliver the event.
	ID    string    `json:"id"`
	Type  string    `json:"type"`
	At    time.Time `json:"at"`
	Alert Alert     `json:"alert"`
}

var outboxTable = tableSpec[Notification]{
	Name: "outbox", Noun: "notification", Key: func(n *Notification) string { return seqKey(n.Notifier, n.Seq) },
}

// NotifierState is the state of a notifier's deliveries.
type NotifierState struct {
	// Notifier is the notifier's name.
	Notifier string `json:"notifier"`
	// Generation tells the notifier from an earlier one of the same name.
	Generation uint64 `json:"generation"`
	// Pending is the number of events that wait for delivery.
	Pending int `json:"pending"`
	// Dropped is the number of events that overflowed the outbox. The next message reports and resets it.
	Dropped int `json:"dropped,omitempty"`
	// Messages is how the requests to the webhook have fared.
	Messages DeliveryStatus `json:"messages,omitzero"`
	// Heartbeats is how the requests to the heartbeat URL have fared.
	Heartbeats DeliveryStatus `json:"heartbeats,omitzero"`
}

// DeliveryStatus is how the requests to one URL have fared.
type DeliveryStatus struct {
	// LastSuccessAt is when a request last succeeded.
	LastSuccessAt time.Time `json:"lastSuccessAt,omitzero"`
	// LastError is why a request last failed. It never contains any part of the URL or of the response body.
	LastError string `json:"lastError,omitempty"`
	// LastErrorAt is when that was.
	LastErrorAt time.Time `json:"lastErrorAt,omitzero"`
	// FailingSince is when the current series of failures began; omitted if the last request succeeded.
	FailingSince time.Time `json:"failingSince,omitzero"`
}

var notifierStateTable = tableSpec[NotifierState]{
	Name: "notifierStates", Noun: "notifier", Key: func(s *NotifierState) string { return s.Notifier },
}

// notify queues an event for each notifier that wants it.
func (tx *Tx) notify(eventType string, a *Alert) {
	for _, n := range collect(tx.Notifiers.All()) {
		if n.wants(a) {
			tx.enqueue(n.Name, eventType, a)
		}
	}
}

func (tx *Tx) enqueue(notifier, eventType string, a *Alert) {
	seq := tx.State.revision + 1
	// The term keeps IDs apart after a recovery, which loses the end of the log and reuses its revisions.
	id := xxh3.HashString(fmt.Sprintf("%s/%d/%d", tx.ClusterID(), tx.Meta.Term, seq))
	tx.put(&tx.State.Outbox, &Notification{Notifier: notifier, Seq: seq, ID: fmt.Sprintf("%016x", id), Type: eventType, At: tx.Meta.Time, Alert: *a})

	state, _ := tx.NotifierStates.Get(notifier)
	if state.Pending < MaxOutbox {
		tx.edit(&tx.State.NotifierStates, state, func(s *NotifierState) { s.Pending++ })
		return
	}

	var oldest string
	for key := range tx.Outbox.Prefix(notifier + "/") {
		oldest = key
		break
	}
	tx.del(&tx.State.Outbox, oldest)
	tx.edit(&tx.State.NotifierStates, state, func(s *NotifierState) { s.Dropped++ })
}

// adjustOutbox follows a change of a notifier. Pausing empties its outbox, and a notifier that is new, resumed or
// has a lower minimum severity is told of the alerts that fire already.
func (tx *Tx) adjustOutbox(old, n *Notifier) {
	state, exists := tx.NotifierStates.Get(n.Name)
	switch {
	case !exists || n.Paused != old.Paused:
		tx.delPrefix(&tx.State.Outbox, n.Name+"/")
		tx.put(&tx.State.NotifierStates, &NotifierState{Notifier: n.Name, Generation: tx.State.revision + 1})
	case n.HeartbeatURLSecret != old.HeartbeatURLSecret:
		tx.edit(&tx.State.NotifierStates, state, func(s *NotifierState) { s.Heartbeats = DeliveryStatus{} })
	}

	for _, a := range collect(tx.Alerts.All()) {
		if a.Firing && n.wants(a) && !old.wants(a) {
			tx.enqueue(n.Name, NotifyFiring, a)
		}
	}
}

// dropUnusedOutboxes removes what belongs to notifiers that are gone, and the alerts with the last of them.
func (tx *Tx) dropUnusedOutboxes() {
	for _, name := range tx.NotifierStates.Keys("") {
		if !tx.Notifiers.Has(name) {
			tx.del(&tx.State.NotifierStates, name)
			tx.delPrefix(&tx.State.Outbox, name+"/")
		}
	}

	if tx.Notifiers.Len() == 0 {
		tx.delPrefix(&tx.State.Alerts, "")
	}
}

// RecordDelivery records the outcome of a request to a notifier's webhook or heartbeat URL. Without an error,
// events or a heartbeat it says that the URL is usable again.
type RecordDelivery struct {
	Term       uint64 `json:"term"`
	Notifier   string `json:"notifier"`
	Generation uint64 `json:"generation"`
	Heartbeat  bool   `json:"heartbeat,omitempty"`
	// Error is why the request failed; empty for success.
	Error string `json:"error,omitempty"`
	// Through is the Seq of the last event that was delivered, and Dropped the count that the message reported.
	Through uint64 `json:"through,omitempty"`
	Dropped int    `json:"dropped,omitempty"`
}

// Name implements [Command].
func (RecordDelivery) Name() string { return "RecordDelivery" }

// Apply implements [Command]; it has no value. It changes nothing if the notifier was deleted or paused meanwhile.
func (c RecordDelivery) Apply(tx *Tx) (any, error) {
	if err := tx.fence("notifier", c.Notifier, c.Term); err != nil {
		return nil, err
	}
	old, exists := tx.NotifierStates.Get(c.Notifier)
	if !exists || old.Generation != c.Generation {
		return nil, nil
	}

	state := *old
	status := &state.Messages
	if c.Heartbeat {
		status = &state.Heartbeats
	}

	switch {
	case c.Error != "":
		status.LastError = fmt.Sprintf("%.*s", maxReason, c.Error)
		status.LastErrorAt = tx.Meta.Time
		if status.FailingSince.IsZero() {
			status.FailingSince = tx.Meta.Time
		}
	case c.Heartbeat || c.Through != 0:
		status.LastSuccessAt = tx.Meta.Time
		status.FailingSince = time.Time{}
		tx.removeDelivered(&state, c)
	default:
		status.FailingSince = time.Time{}
	}

	tx.put(&tx.State.NotifierStates, &state)
	return nil, nil
}

func (tx *Tx) removeDelivered(state *NotifierState, c RecordDelivery) {
	last := seqKey(c.Notifier, c.Through)
	for _, key := range tx.Outbox.Keys(c.Notifier + "/") {
		if key <= last {
			tx.del(&tx.State.Outbox, key)
			state.Pending--
		}
	}
	state.Dropped = max(0, state.Dropped-c.Dropped)
}
