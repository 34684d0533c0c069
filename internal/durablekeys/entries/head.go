package entries

import (
	"encoding/binary"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
)

// head is what a key has beside its values. Its fields have fixed sizes, so that a write which replaces a value with one of
// the same size takes no memory, and is accepted by a full keyspace.
type head struct {
	revision     uint64
	count, bytes int
	alarm        alarm
}

// alarm is [durablekeys.Alarm] with its times in milliseconds.
type alarm struct {
	id          uint64 // 0 for none
	at, nextTry int64
	failures    uint32
	lastStatus  uint16
	isRinging   bool
}

const (
	headFormat = 1
	// A head has headSize bytes, and alarmSize more with an alarm.
	headSize  = 1 + 8 + 4 + 4
	alarmSize = 8 + 8 + 8 + 4 + 2 + 1
)

var order = binary.BigEndian

func (h head) isEmpty() bool { return h.count == 0 && h.alarm.id == 0 }

func (h head) append(b []byte) []byte {
	b = order.AppendUint64(append(b, headFormat), h.revision)
	b = order.AppendUint32(b, uint32(h.count))
	b = order.AppendUint32(b, uint32(h.bytes))
	if h.alarm.id == 0 {
		return b
	}

	b = order.AppendUint64(b, h.alarm.id)
	b = order.AppendUint64(b, uint64(h.alarm.at))
	b = order.AppendUint64(b, uint64(h.alarm.nextTry))
	b = order.AppendUint32(b, h.alarm.failures)
	b = order.AppendUint16(b, h.alarm.lastStatus)
	return appendFlag(b, h.alarm.isRinging)
}

func appendFlag(b []byte, isSet bool) []byte {
	if isSet {
		return append(b, 1)
	}
	return append(b, 0)
}

func parseHead(b []byte) (head, error) {
	if (len(b) != headSize && len(b) != headSize+alarmSize) || b[0] != headFormat {
		return head{}, errDamaged()
	}

	h := head{revision: order.Uint64(b[1:]), count: int(order.Uint32(b[9:])), bytes: int(order.Uint32(b[13:]))}
	if b = b[headSize:]; len(b) > 0 {
		h.alarm = alarm{
			id: order.Uint64(b), at: int64(order.Uint64(b[8:])), nextTry: int64(order.Uint64(b[16:])),
			failures: order.Uint32(b[24:]), lastStatus: order.Uint16(b[28:]), isRinging: b[30] != 0,
		}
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
			ID: a.id, At: time.UnixMilli(a.at).UTC(), NextTry: time.UnixMilli(a.nextTry).UTC(),
			IsRinging: a.isRinging, Failures: int(a.failures), LastStatus: int(a.lastStatus),
		}
	}
	return s
}

// Summarize decodes the entry of a head.
func Summarize(name string, value []byte) (durablekeys.Summary, error) {
	key, isName := keyIn(name)
	h, err := parseHead(value)
	if !isName || err != nil {
		return durablekeys.Summary{}, errDamaged()
	}
	return h.summary(key), nil
}
