package replica

import (
	"encoding/binary"
	"errors"
)

// messageKind says what a message is. The leader of a shard sends the first four; a follower
// answers each with one of the others.
type messageKind byte

const (
	// hello begins a copy. Its numbers are those of [leadership.introduce].
	hello messageKind = iota + 1
	// piece has a part of what is committed.
	piece
	// tail has what came later. When it is the last one, the copy counts.
	tail
	// extend has new entries, and the commit number.
	extend

	// ready says what the follower has already.
	ready
	// taken says that a part of a copy has arrived.
	taken
	// acked says what the follower has on its disk.
	acked
	// lost says that the follower does not have what the message builds on.
	lost
	// refused says that the follower's state has another leader, or none yet.
	refused
)

// Message goes between the leader of a shard and a follower. It may be late, lost or repeated. So each one names the epoch, the copy that it belongs
// to and the stores between which it goes, and each answer the revision of the state by which
// it was given.
type Message struct {
	kind     messageKind
	shard    ID
	epoch    uint64
	from, to uint64 // stores
	copy     uint64 // which copy, counted from 1 in each epoch
	piece    uint64 // of that copy
	since    Number // what the message builds on
	at       Number // pieces: what the whole copy shows
	upTo     Number // the last entry that is there, with those in the message
	commit   Number // leader: what is committed; follower: what is on its disk
	forgot   Number // pieces: the newest deletion that the leader has dropped; tail and extend: see [table.seal]
	last     bool
	seen     uint64
	entries  []*Entry
}

// AppendMessage encodes a message.
func AppendMessage(b []byte, m *Message) []byte {
	last := byte(0)
	if m.last {
		last = 1
	}
	b = append(b, byte(m.kind), last)
	for _, n := range []uint64{
		m.shard.Keyspace, m.shard.Place(), m.epoch, m.from, m.to, m.copy, m.piece,
		uint64(m.since), uint64(m.at), uint64(m.upTo), uint64(m.commit), uint64(m.forgot), m.seen,
	} {
		b = binary.AppendUvarint(b, n)
	}
	return AppendEntries(b, m.entries)
}

func (r *Reader) message() *Message {
	if len(r.B) < 2 {
		r.Bad, r.B = true, nil
		return &Message{}
	}
	m := &Message{kind: messageKind(r.B[0]), last: r.B[1] == 1}
	r.B = r.B[2:]
	m.shard = IDAt(r.Uint(), r.Uint())
	m.epoch, m.from, m.to, m.copy, m.piece = r.Uint(), r.Uint(), r.Uint(), r.Uint(), r.Uint()
	m.since, m.at, m.upTo, m.commit, m.forgot = Number(r.Uint()), Number(r.Uint()), Number(r.Uint()), Number(r.Uint()), Number(r.Uint())
	m.seen, m.entries = r.Uint(), r.Entries()
	return m
}

// take puts new entries into a message.
func (m *Message) take(list []*Entry) {
	m.entries = list
	if n := len(list); n > 0 {
		m.upTo = list[n-1].Number
	}
}

// answer returns an answer to a message.
func (m *Message) answer(kind messageKind, seen uint64) *Message {
	return &Message{kind: kind, shard: m.shard, epoch: m.epoch, from: m.to, to: m.from, copy: m.copy, piece: m.piece, seen: seen}
}

// Shard is what the message is about.
func (m *Message) Shard() ID { return m.shard }

// ReadMessages decodes what [AppendMessage] has made.
func ReadMessages(b []byte) (list []*Message, err error) {
	for r := (Reader{B: b}); len(r.B) > 0; {
		list = append(list, r.message())
		if r.Bad {
			return nil, errors.New("cannot decode shard message")
		}
	}
	return list, nil
}

// Refuse answers a message about a shard that the store does not know by the state of a revision.
func (m *Message) Refuse(seen uint64) *Message { return m.answer(refused, seen) }

// Refused reports whether a follower does not take the message now. It may do so later.
func (m *Message) Refused() bool { return m.kind == refused }

// IsFullCopy reports whether the message is a piece of a copy that builds on nothing.
func (m *Message) IsFullCopy() bool { return m.kind == piece && m.since == 0 }

// IsStreamed reports whether a message is for a follower that has had its copy, and gets new entries as they come.
func (m *Message) IsStreamed() bool { return m.kind == extend }

// FromLeader reports whether a leader has sent the message, and a follower should answer it.
func (m *Message) FromLeader() bool { return m.kind <= extend }
