package turnhistory

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A record is kept as bytes, because every turn writes one and few are ever read. So it is one allocation, in which the
// garbage collector follows no pointer. The bytes never leave the process.

const (
	// A record lists at most maxNames each of values and indexes, and maxLinks each of questions, messages, tasks and late responses.
	maxNames, maxLinks = 16, 32
	// maxError is how many characters it has of an error.
	maxError = 300
)

// appendRecord appends the record of a turn, without its key and times. It takes nothing from a header, a request's body or a response.
func appendRecord(b []byte, o *turns.Outcome) []byte {
	result, status, failure := endingOf(o)
	indexes, listed := indexesOf(o), listedBy(o)
	omitted := max(0, len(o.Changed)-maxNames) + max(0, len(indexes)-maxNames) + max(0, len(listed)-maxNames)
	for _, count := range []int{len(o.Asked), len(o.Effects.Send), len(o.Effects.Tasks), len(o.Effects.Respond)} {
		omitted += max(0, count-maxLinks)
	}

	b = appendTexts(b, o.ID, o.Kind, o.TraceID, o.Cause.String(), result, failure, alarmOf(o), taskEndingOf(o))
	b = appendNumbers(b, int64(o.Version), int64(status), int64(len(o.JSON)), int64(omitted))
	b = appendNumbers(b, int64(o.InQueue), int64(o.InProgram), int64(o.InCommit), int64(o.InReads))
	b = appendChanges(b, o.Changed[:min(len(o.Changed), maxNames)])
	b = appendNames(b, indexes[:min(len(indexes), maxNames)])
	b = appendNames(b, listed[:min(len(listed), maxNames)])
	b = appendResponses(b, o.Effects.Respond[:min(len(o.Effects.Respond), maxLinks)])
	b = appendLinkToCause(b, o)
	return appendStarted(b, o)
}

// readRecord reads what [appendRecord] has written.
func readRecord(data []byte) (r durablekeys.TurnRecord) {
	in := &replica.Reader{B: data}
	text := func() string { return string(in.Bytes()) }
	number := func() int { return int(in.Uint()) }
	duration := func() time.Duration { return time.Duration(in.Uint()) }
	link := func() durablekeys.TurnLink {
		return durablekeys.TurnLink{Kind: text(), ID: text(), Group: text(), Key: []byte(text()), Name: text()}
	}

	r.ID, r.Kind, r.TraceID, r.Cause, r.Result, r.Error, r.Alarm = text(), text(), text(), text(), text(), text(), text()
	r.TaskEnding = text()
	r.Version, r.Status, r.Size, r.Omitted = number(), number(), number(), number()
	r.InQueue, r.InProgram, r.InCommit, r.InReads = duration(), duration(), duration(), duration()

	for range number() {
		if name, isSet := text(), number(); isSet == 0 {
			r.Deleted = append(r.Deleted, name)
		} else {
			r.Changed = append(r.Changed, name)
		}
	}
	for range number() {
		r.Indexes = append(r.Indexes, text())
	}
	for range number() {
		r.Listed = append(r.Listed, text())
	}
	for range number() {
		r.Responded = append(r.Responded, durablekeys.TurnResponse{To: text(), Status: number()})
	}

	if cause := link(); cause.Kind != "" {
		r.CausedBy = &cause
	}
	for len(in.B) > 0 {
		r.Started = append(r.Started, link())
	}
	return r
}

// encodeRecord is the inverse of [readRecord].
func encodeRecord(r *durablekeys.TurnRecord) []byte {
	b := appendTexts(nil, r.ID, r.Kind, r.TraceID, r.Cause, r.Result, r.Error, r.Alarm, r.TaskEnding)
	b = appendNumbers(b, int64(r.Version), int64(r.Status), int64(r.Size), int64(r.Omitted))
	b = appendNumbers(b, int64(r.InQueue), int64(r.InProgram), int64(r.InCommit), int64(r.InReads))

	b = appendNumbers(b, int64(len(r.Changed)+len(r.Deleted)))
	for _, name := range r.Changed {
		b = appendNumbers(appendTexts(b, name), 1)
	}
	for _, name := range r.Deleted {
		b = appendNumbers(appendTexts(b, name), 0)
	}

	b = appendNames(appendNames(b, r.Indexes), r.Listed)
	b = appendNumbers(b, int64(len(r.Responded)))
	for _, late := range r.Responded {
		b = appendNumbers(appendTexts(b, late.To), int64(late.Status))
	}

	cause := cmp.Or(r.CausedBy, &durablekeys.TurnLink{})
	for _, l := range append([]durablekeys.TurnLink{*cause}, r.Started...) {
		b = link{l.Kind, l.ID, l.Group, string(l.Key), l.Name}.appendTo(b)
	}
	return bytes.Clone(b)
}

// endingOf returns a turn's result, status and error as its record has them.
func endingOf(o *turns.Outcome) (result string, status int, failure string) {
	switch {
	case o.Result == durablekeys.TurnUnknown:
		return o.Result, o.Status, shortError(o.Err)
	case o.Err != nil:
		return o.Result, 0, shortError(o.Err)
	case o.GaveUp:
		return durablekeys.TurnFailed, o.Status, "the task gave up"
	case o.Effects.Defers: // no client gets its status
		return durablekeys.TurnDeferred, 0, ""
	}
	return o.Result, o.Status, ""
}

// taskEndingOf returns the start of the result that a task has replied, or of the error with which it gave up.
func taskEndingOf(o *turns.Outcome) string {
	if o.Result != durablekeys.TurnCommitted {
		return ""
	}
	return turnjson.Abbreviate(o.Ending)
}

func shortError(err error) string { return fmt.Sprintf("%.*s", maxError, durablekeys.MessageOf(err)) }

func alarmOf(o *turns.Outcome) string {
	switch {
	case o.Effects.Alarm == nil:
		return ""
	case o.Effects.Alarm.Cancel:
		return "cancelled"
	}
	return "set"
}

// appendChanges appends the names of values, each with 0 if it is deleted, and otherwise 1.
func appendChanges(b []byte, values []durablekeys.Value) []byte {
	b = appendNumbers(b, int64(len(values)))
	for _, v := range values {
		b = appendNumbers(appendTexts(b, turnjson.Abbreviate(v.Name)), int64(min(len(v.JSON), 1)))
	}
	return b
}

// indexesOf returns the names of the indexes in a turn's reply. A record has neither the at nor the body of an entry.
func indexesOf(o *turns.Outcome) []string {
	if o.Effects.Index == nil {
		return nil
	}
	return o.Effects.Index.Indexes
}

// listedBy returns the name of each index that a turn has read, once.
func listedBy(o *turns.Outcome) (names []string) {
	for _, read := range o.Listed {
		if !slices.Contains(names, read.Index) {
			names = append(names, read.Index)
		}
	}
	return names
}

func appendNames(b []byte, names []string) []byte {
	return appendTexts(appendNumbers(b, int64(len(names))), names...)
}

func appendResponses(b []byte, list []durablekeys.LateResponse) []byte {
	b = appendNumbers(b, int64(len(list)))
	for _, late := range list {
		b = appendNumbers(appendTexts(b, turnjson.Abbreviate(late.To)), int64(turnjson.StatusOf(late.Response)))
	}
	return b
}

// appendLinkToCause appends a link, which is empty for a request, an opening or an alarm.
func appendLinkToCause(b []byte, o *turns.Outcome) []byte {
	switch c := &o.Cause; o.Kind {
	case durablekeys.KindMessage, durablekeys.KindQuestion:
		return link{kind: o.Kind, id: o.ID, group: c.FromGroup, key: c.From}.appendTo(b)
	case durablekeys.KindTask:
		return link{kind: durablekeys.KindTask, id: o.ID}.appendTo(b)
	case durablekeys.KindResult:
		return link{kind: durablekeys.KindTask, id: c.Task}.appendTo(b)
	case durablekeys.KindFrame, durablekeys.KindClose:
		return link{kind: durablekeys.LinkListener, id: c.Listener}.appendTo(b)
	}
	return link{}.appendTo(b)
}

func appendStarted(b []byte, o *turns.Outcome) []byte {
	for _, q := range o.Asked[:min(len(o.Asked), maxLinks)] {
		b = link{kind: durablekeys.KindQuestion, id: q.ID, group: q.Group, key: q.Key}.appendTo(b)
	}

	send, tasks := o.Effects.Send, o.Effects.Tasks
	for _, m := range send[:min(len(send), maxLinks)] {
		b = link{kind: durablekeys.KindMessage, id: m.ID, group: m.Group, key: m.To}.appendTo(b)
	}
	for _, t := range tasks[:min(len(tasks), maxLinks)] {
		b = link{kind: durablekeys.KindTask, id: t.ID, name: t.Name}.appendTo(b)
	}
	if o.Effects.Accepts { // a listener has the ID of its opening turn
		b = link{kind: durablekeys.LinkListener, id: o.ID}.appendTo(b)
	}
	return b
}

// link is a [durablekeys.TurnLink] whose key need not be copied.
type link struct{ kind, id, group, key, name string }

func (l link) appendTo(b []byte) []byte { return appendTexts(b, l.kind, l.id, l.group, l.key, l.name) }

func appendTexts(b []byte, texts ...string) []byte {
	for _, text := range texts {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	return b
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}
