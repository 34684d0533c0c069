package entries

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file has the formats in which requests and responses travel between nodes.

// The forms of a write's alarm.
const (
	keepsAlarm = iota
	cancelsAlarm
	alarmAt
	alarmIn
)

// Append encodes the request.
func (r *Request) Append(b []byte) []byte {
	b = replica.AppendText(appendNumbers(b, uint64(r.Op), r.Epoch, r.Alarm, r.StoreEpoch), r.Instance)

	switch r.Op {
	case Read, Inspect, ListMessages, ListTasks:
		b = replica.AppendText(replica.AppendText(b, r.Query.Prefix), r.Query.After)
		b = appendNumbers(b, uint64(r.Query.Limit), uint64(len(r.Query.Names)))
		for _, name := range r.Query.Names {
			b = replica.AppendText(b, name)
		}
	case Write:
		b = appendAlarmChange(b, r.Change.Alarm)
		b = appendNumbers(b, r.Change.Revision, uint64(len(r.Change.Values)))
		for _, v := range r.Change.Values {
			b = appendValue(b, v.Name, []byte(v.JSON))
		}
	case Settle:
		o := r.Outcome
		b = appendNumbers(b, o.ID, uint64(o.RetryIn), uint64(o.Status))
		if o.Crashed != 0 || o.HasResponse {
			b = appendFlag(appendNumbers(b, uint64(o.Crashed)), o.HasResponse)
		}
	case Repair:
		b = appendRepair(appendTime(b, r.StartBy), r.Repair)
	case Sweep:
		b = appendNumbers(b, r.Renewed)
	case SettleReleases:
		b = r.Released.append(b)
	case Measure, DropResponses:
		b = r.Walk.append(b)
	case ListBacklogs:
		b = appendNumbers(r.Walk.append(b), uint64(r.Query.Limit))
	case ReadIndex:
		b = r.Index.append(b)
	case Ring:
	}
	return b
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendAlarmChange(b []byte, c *durablekeys.AlarmChange) []byte {
	switch {
	case c == nil:
		return appendNumbers(b, keepsAlarm)
	case c.Cancel:
		return appendNumbers(b, cancelsAlarm)
	case c.At.IsZero():
		return appendNumbers(b, alarmIn, uint64(c.Delay))
	}
	return appendNumbers(b, alarmAt, uint64(c.At.Unix()), uint64(c.At.Nanosecond()))
}

// valueOverhead is about what the encoding adds to a value's name and JSON.
const valueOverhead = 3

func appendValue[T string | []byte](b []byte, name string, json T) []byte {
	return replica.AppendText(replica.AppendText(b, name), json)
}

// DecodeRequest is the inverse of [Request.Append]. The values of a write are parts of b.
func DecodeRequest(b []byte) (*Request, error) {
	in := replica.Reader{B: b}
	r := &Request{Op: Op(in.Uint()), Epoch: in.Uint(), Alarm: in.Uint(), StoreEpoch: in.Uint(), Instance: string(in.Bytes())}

	switch r.Op {
	case Read, Inspect, ListMessages, ListTasks:
		r.Query = durablekeys.Query{Prefix: string(in.Bytes()), After: string(in.Bytes()), Limit: int(in.Uint())}
		for n := in.Uint(); n > 0 && !in.Bad; n-- {
			r.Query.Names = append(r.Query.Names, string(in.Bytes()))
		}
	case Write:
		r.Change = durablekeys.Change{Alarm: readAlarmChange(&in), Revision: in.Uint()}
		for n := in.Uint(); n > 0 && !in.Bad; n-- {
			r.Change.Values = append(r.Change.Values, readValue(&in))
		}
	case Settle:
		r.Outcome = Outcome{ID: in.Uint(), RetryIn: time.Duration(in.Uint()), Status: int(in.Uint())}
		if len(in.B) > 0 {
			r.Outcome.Crashed, r.Outcome.HasResponse = durablekeys.ReleaseID(in.Uint()), in.Uint() != 0
		}
	case Repair:
		r.StartBy = readTime(&in)
		r.Repair = readRepair(&in)
	case Sweep:
		r.Renewed = in.Uint()
	case SettleReleases:
		r.Released = readReleasePage(&in)
	case Measure, DropResponses:
		r.Walk = readWalk(&in)
	case ListBacklogs:
		r.Walk, r.Query.Limit = readWalk(&in), int(in.Uint())
	case ReadIndex:
		r.Index = decodeIndexRead(&in)
	case Ring:
	default:
		in.Bad = true
	}

	if in.Bad {
		return nil, errors.New("cannot decode the request for a durable key")
	}
	return r, nil
}

func readAlarmChange(in *replica.Reader) *durablekeys.AlarmChange {
	switch in.Uint() {
	case keepsAlarm:
	case cancelsAlarm:
		return &durablekeys.AlarmChange{Cancel: true}
	case alarmIn:
		return &durablekeys.AlarmChange{Delay: time.Duration(in.Uint())}
	case alarmAt:
		return &durablekeys.AlarmChange{At: time.Unix(int64(in.Uint()), int64(in.Uint()))}
	default:
		in.Bad = true
	}
	return nil
}

func readValue(in *replica.Reader) durablekeys.Value {
	v := durablekeys.Value{Name: string(in.Bytes())}
	if json := in.Bytes(); len(json) > 0 {
		v.JSON = json
	}
	return v
}

// appendIndexEntries appends the entries of one key, without that key.
func appendIndexEntries(b []byte, list []durablekeys.IndexEntry) []byte {
	for _, e := range list {
		b = replica.AppendText(b, []byte(e.At))
		b = appendValue(b, e.Index, []byte(e.Body))
	}
	return b
}

// readIndexEntries reads the entries of a key up to the end. Their JSON is a part of the input.
func readIndexEntries(in *replica.Reader, key string) (list []durablekeys.IndexEntry) {
	for len(in.B) > 0 {
		at, v := in.Bytes(), readValue(in)
		list = append(list, durablekeys.IndexEntry{Index: v.Name, Key: key, At: at, Body: v.JSON})
	}
	return list
}

// newResponse begins a response: a byte of flags, and the head. The values follow, and are
// expected to take some bytes.
func newResponse(h head, expected int) []byte {
	var spare [maxHeadSize]byte
	b := make([]byte, 1, 2+len(spare)+expected)
	return replica.AppendText(b, h.append(spare[:0]))
}

// The flags of a response.
const (
	moreFlag = 1 << iota
	pausedFlag
	// tasksFlag and listenersFlag say that the response ends with the key's numbers of those, in this order and in four bytes each.
	tasksFlag
	listenersFlag
	// indexFlag says that the key's index entries come before those numbers, followed by their size in four bytes.
	indexFlag
)

func markMore(response []byte) { response[0] |= moreFlag }

func markPaused(response []byte) { response[0] |= pausedFlag }

func appendCount(response []byte, flag byte, count int) []byte {
	if count == 0 {
		return response
	}
	response[0] |= flag
	return order.AppendUint32(response, uint32(count))
}

// DecodeResponse decodes [Result.Response]. The values are parts of b.
func DecodeResponse(key string, b []byte) (durablekeys.Details, error) {
	in := replica.Reader{B: b}
	flags := in.Uint()
	d := durablekeys.Details{HasMore: flags&moreFlag != 0}
	h, err := parseHead(in.Bytes())
	d.Summary = h.summary(key)
	d.IsPaused = flags&pausedFlag != 0
	if end := len(in.B) - 4; flags&listenersFlag != 0 && end >= 0 {
		in.B, d.Listeners = in.B[:end], int(order.Uint32(in.B[end:]))
	}
	if end := len(in.B) - 4; flags&tasksFlag != 0 && end >= 0 {
		in.B, d.Tasks = in.B[:end], int(order.Uint32(in.B[end:]))
	}
	if end := len(in.B) - 4; flags&indexFlag != 0 && end >= 0 {
		start := max(0, end-int(order.Uint32(in.B[end:])))
		index := replica.Reader{B: in.B[start:end]}
		d.Index = readIndexEntries(&index, key)
		in.B, in.Bad = in.B[:start], in.Bad || index.Bad
	}

	for len(in.B) > 0 {
		d.Values = append(d.Values, readValue(&in))
	}
	if in.Bad || err != nil {
		return durablekeys.Details{}, errDamaged()
	}
	return d, nil
}
