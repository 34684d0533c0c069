package entries

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json/jsontext"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file gives IDs to the work that a turn schedules (ADR 142). For the turn of an alarm, a message or a result, they derive
// from the turn's own ID, so a chain of such turns gets the same IDs again after a restore. All other turns draw random IDs.
//
//	content = SHA-256( text(tag) text(turn's ID) text(a) text(b) text(canonical body) )
//	ID      = the first 16 bytes of SHA-256( content uvarint(earlier items of the reply with that content) )
//
// text is [replica.AppendText]. For a task, a is its name. For a message, a and b are its receiver's group and key.
// The hash is frozen: a later release that restores a backup must compute the same IDs.

// No group's name has a slash, so no input of the hash equals one from which a request's ID derives.
const (
	taskTag    = "/task"
	messageTag = "/message"
	alarmTag   = "/alarm"
)

// turnID is the ID of the turn that an alarm, a message or a task will get. The zero value is none.
type turnID [idLength / 2]byte

func randomTurnID() (id turnID) {
	_, _ = rand.Read(id[:]) // never fails
	return id
}

func (id turnID) isZero() bool { return id == turnID{} }

// String returns the ID's hexadecimal digits, or "" for none.
func (id turnID) String() string {
	if id.isZero() {
		return ""
	}
	return hex.EncodeToString(id[:])
}

// AssignIDs gives IDs to the work that a reply schedules. id is the turn's own ID. It needs no lock.
// Without this call, the commit draws random IDs for messages and tasks, and stores none for an alarm.
func (t *Turn) AssignIDs(id string, e *Effects) {
	switch t.Cause.(type) {
	case RingingAlarm, Message, *Task: // their IDs are stored, take effect once, and are chosen by no client
		e.deriveIDs(id)
	default:
		if e.setsAlarm() {
			e.alarmTurn = randomTurnID()
		}
	}
}

func (e *Effects) setsAlarm() bool { return e.Alarm != nil && !e.Alarm.Cancel }

func (e *Effects) deriveIDs(turn string) {
	d := deriver{turn: turn}
	for n, task := range e.Tasks {
		e.Tasks[n].ID = d.next(taskTag, task.Name, "", task.JSON).String()
	}
	for n, m := range e.Send {
		e.Send[n].ID = d.next(messageTag, m.Group, m.To, m.JSON).String()
	}
	if e.setsAlarm() {
		e.alarmTurn = d.next(alarmTag, "", "", nil)
	}
	e.hasDerivedIDs = true
}

// drawIDs gives the messages and tasks random IDs, unless they have derived ones.
func (e *Effects) drawIDs() {
	if e.hasDerivedIDs {
		return
	}

	for n := range e.Tasks {
		e.Tasks[n].ID = randomTurnID().String()
	}
	for n := range e.Send {
		e.Send[n].ID = randomTurnID().String()
	}
}

// deriver computes the IDs for one reply.
type deriver struct {
	turn string
	// seen counts the earlier items by their content. body and input are buffers.
	seen        map[[sha256.Size]byte]uint64
	body, input []byte
}

// next returns the ID of the reply's next item.
func (d *deriver) next(tag, a, b string, json []byte) turnID {
	d.body = appendCanonical(d.body[:0], json)
	d.input = d.input[:0]
	for _, text := range []string{tag, d.turn, a, b} {
		d.input = replica.AppendText(d.input, text)
	}
	d.input = replica.AppendText(d.input, d.body)
	content := sha256.Sum256(d.input)

	if d.seen == nil {
		d.seen = map[[sha256.Size]byte]uint64{}
	}
	earlier := d.seen[content]
	d.seen[content]++

	sum := sha256.Sum256(binary.AppendUvarint(append(d.input[:0], content[:]...), earlier))
	return turnID(sum[:len(turnID{})])
}

// appendCanonical appends JSON without white space, with the shortest escapes, and with sorted members, because some languages
// order maps at random. Numbers keep their spelling: RFC 8785 would round large integers, and give two charges one ID.
// JSON with a duplicate name or an unpaired surrogate is appended as it is.
func appendCanonical(b, json []byte) []byte {
	b, _ = jsontext.AppendFormat(b, json, jsontext.ReorderRawObjects(true))
	return b
}
