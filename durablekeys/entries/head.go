package entries

import (
	"encoding/binary"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// head is what a key has beside its values. Its fields have fixed sizes, so that a write which replaces a value with one of
// the same size takes no memory, and is accepted by a full keyspace.
type head struct {
	revision     uint64
	count, bytes int
	alarm        alarm
	generation   uint64 // of its values
	// list locates the key's index entries, or is listIsApart. It is "" without entries, and changes only with them.
	list string
}

// alarm is [durablekeys.Alarm] with its times in milliseconds.
type alarm struct {
	id          uint64 // 0 for none
	at, nextTry int64
	durablekeys.Tries
	isRinging bool
	// followsCalendar says that at is a calendar time that was set during a clock offset, from feature level 16.
	// Until the alarm rings, nextTry is then only its next check.
	followsCalendar bool
	// turn is the ID of its turn. It is zero for an alarm that was set below feature level 17, or by the storage protocol.
	turn turnID
}

const (
	// A head has headSize bytes, and alarmSize more with an alarm.
	headFormat = 1
	headSize   = 1 + 8 + 4 + 4
	alarmSize  = 8 + 8 + 8 + 4 + 2 + 1
	// One with a generation or crashes, from feature level 15, has longFormat and ends with extraSize further bytes.
	longFormat = 2
	extraSize  = 8 + 4 + 1
	// One whose alarm has a turn ID, from feature level 17, has turnIDFormat. It has all of the above, and then that ID.
	turnIDFormat = 3
	turnIDSize   = len(turnID{})
	maxHeadSize  = headSize + alarmSize + extraSize + turnIDSize
	// The stored head of a key with index entries, from feature level 17, begins with listFormat, a byte with the length of
	// its list, and that list. One of the other formats follows.
	listFormat = 4
)

// The bits of an alarm's last byte.
const (
	ringingBit = 1 << iota
	calendarBit
)

var order = binary.BigEndian

func (h head) isEmpty() bool { return h.count == 0 && h.alarm.id == 0 }

// encode returns the head as it is stored.
func (h head) encode() string {
	var spare [maxHeadSize]byte
	fields := h.append(spare[:0])
	if h.list == "" {
		return string(fields)
	}
	return string([]byte{listFormat, byte(len(h.list))}) + h.list + string(fields)
}

// decodeHead is the inverse of [head.encode].
func decodeHead(stored string) (head, error) {
	list := ""
	if len(stored) > 1 && stored[0] == listFormat {
		end := min(len(stored), 2+int(stored[1]))
		list, stored = stored[2:end], stored[end:]
	}

	var b [maxHeadSize + 1]byte
	h, err := parseHead(b[:copy(b[:], stored)])
	h.list = list
	return h, err
}

// append appends the head without its list.
func (h head) append(b []byte) []byte {
	switch {
	case !h.alarm.turn.isZero():
		b = h.appendFields(append(b, turnIDFormat))
		return append(h.appendExtra(b), h.alarm.turn[:]...)
	case h.generation != 0 || h.alarm.Crashes.Count != 0:
		return h.appendExtra(h.appendFields(append(b, longFormat)))
	}
	return h.appendFields(append(b, headFormat))
}

// appendExtra appends the generation and the crashes.
func (h head) appendExtra(b []byte) []byte {
	b = order.AppendUint64(b, h.generation)
	b = order.AppendUint32(b, uint32(h.alarm.Crashes.Release))
	return append(b, byte(h.alarm.Crashes.Count))
}

// appendFields appends what all formats have.
func (h head) appendFields(b []byte) []byte {
	b = order.AppendUint64(b, h.revision)
	b = order.AppendUint32(b, uint32(h.count))
	b = order.AppendUint32(b, uint32(h.bytes))
	if h.alarm.id == 0 {
		return b
	}

	b = order.AppendUint64(b, h.alarm.id)
	b = order.AppendUint64(b, uint64(h.alarm.at))
	b = order.AppendUint64(b, uint64(h.alarm.nextTry))
	b = order.AppendUint32(b, uint32(h.alarm.Failures))
	b = order.AppendUint16(b, uint16(h.alarm.LastStatus))
	return append(b, h.alarm.bits())
}

func (a alarm) bits() (bits byte) {
	if a.isRinging {
		bits |= ringingBit
	}
	if a.followsCalendar {
		bits |= calendarBit
	}
	return bits
}

func appendFlag(b []byte, isSet bool) []byte {
	if isSet {
		return append(b, 1)
	}
	return append(b, 0)
}

// parseHead is the inverse of [head.append].
func parseHead(b []byte) (head, error) {
	var turn turnID
	hasTurnID := len(b) == maxHeadSize && b[0] == turnIDFormat
	if hasTurnID {
		b, turn = b[:len(b)-turnIDSize], turnID(b[len(b)-turnIDSize:])
	}

	var extra []byte
	if hasTurnID || (len(b) > extraSize && b[0] == longFormat) {
		b, extra = b[:len(b)-extraSize], b[len(b)-extraSize:]
	}
	if (len(b) != headSize && len(b) != headSize+alarmSize) || (b[0] != headFormat && extra == nil) {
		return head{}, errDamaged()
	}

	h := head{revision: order.Uint64(b[1:]), count: int(order.Uint32(b[9:])), bytes: int(order.Uint32(b[13:]))}
	if b = b[headSize:]; len(b) > 0 {
		h.alarm = alarm{
			id: order.Uint64(b), at: int64(order.Uint64(b[8:])), nextTry: int64(order.Uint64(b[16:])),
			Failures: int(order.Uint32(b[24:])), LastStatus: int(order.Uint16(b[28:])),
			isRinging: b[30]&ringingBit != 0, followsCalendar: b[30]&calendarBit != 0, turn: turn,
		}
	}
	if extra != nil {
		h.generation = order.Uint64(extra)
		h.alarm.Crashes = durablekeys.Crashes{Release: durablekeys.ReleaseID(order.Uint32(extra[8:])), Count: int(extra[12])}
	}
	return h, nil
}

func errDamaged() error {
	return fsm.Errorf(fsm.Internal, "", "", "the stored entries of a durable key have an unknown format")
}

func (h head) summary(key string) durablekeys.Summary {
	s := durablekeys.Summary{Key: key, Revision: h.revision, Count: h.count, Bytes: h.bytes}
	if a := h.alarm; a.id != 0 {
		s.Alarm = durablekeys.Alarm{
			ID: a.id, TurnID: a.turn.String(), At: time.UnixMilli(a.at).UTC(), NextTry: time.UnixMilli(a.nextTry).UTC(),
			IsRinging: a.isRinging, Tries: a.Tries,
		}
	}
	return s
}

// Summarize decodes the entry of a head.
func Summarize(name string, value []byte) (durablekeys.Summary, error) {
	key, isName := keyIn(name)
	h, err := decodeHead(string(value))
	if !isName || err != nil {
		return durablekeys.Summary{}, errDamaged()
	}
	return h.summary(key), nil
}
