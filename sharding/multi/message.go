package multi

import (
	"cmp"
	"encoding/binary"
	"errors"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// Message is a question of one copy to another, what it lacks, or the answer. Both say what the sender has.
type Message struct {
	shard    replica.ID
	from, to uint64 // stores
	number   uint64 // of the question; an answer has that of its own
	asks     bool
	refused  bool // the answer has nothing
	// seen is the revision of the state up to which the sender knows all rows; asked is the one that the other must know.
	seen, asked uint64
	me          Origin
	have        marks
	stopped     bool // the sender takes no writes any more
	digest      digest
	// behind is the key after which an answer begins, and more says that another one follows. When all have come, everything up to
	// the marks upTo is there.
	behind  string
	more    bool
	upTo    marks
	entries []*Entry
	// forgot is set in the answers of a full walk, which has all the sender's entries: the asker lacks writes up to this horizon,
	// and some may be deletions that the sender has forgotten. It travels in the place of asked, which only questions have.
	forgot replica.Number

	place uint64 // in the sender's log; what the message says is on the disk once that is
}

// The flags of a message.
const (
	flagAsks = 1 << iota
	flagRefused
	flagStopped
	flagMore
)

// The digest is in the upper bits of the flags.
const (
	stepShift = 16
	sumShift  = 32
)

// AppendMessage encodes a message.
func AppendMessage(b []byte, m *Message) []byte {
	flags := uint64(m.digest.sum)<<sumShift | uint64(m.digest.step)<<stepShift
	for n, is := range []bool{m.asks, m.refused, m.stopped, m.more} {
		if is {
			flags |= 1 << n
		}
	}
	for _, n := range []uint64{m.shard.Keyspace, uint64(m.shard.Shard), m.from, m.to, m.number, flags, m.seen, cmp.Or(m.asked, uint64(m.forgot))} {
		b = binary.AppendUvarint(b, n)
	}
	b = replica.AppendText(appendMarks(appendOrigin(b, m.me), m.have), m.behind)
	return appendEntries(appendMarks(b, m.upTo), m.entries)
}

// ReadMessages decodes what [AppendMessage] has made.
func ReadMessages(b []byte) (list []*Message, err error) {
	for r := (reader{replica.Reader{B: b}}); len(r.B) > 0; {
		m := &Message{shard: replica.ID{Keyspace: r.Uint(), Shard: int(r.Uint())}, from: r.Uint(), to: r.Uint(), number: r.Uint()}
		flags := r.Uint()
		m.asks, m.refused, m.stopped, m.more = flags&flagAsks != 0, flags&flagRefused != 0, flags&flagStopped != 0, flags&flagMore != 0
		m.seen, m.asked, m.me, m.have = r.Uint(), r.Uint(), r.origin(), r.marks()
		m.digest = digest{sum: uint32(flags >> sumShift), step: uint16(flags >> stepShift)}
		if !m.asks {
			m.asked, m.forgot = 0, replica.Number(m.asked)
		}
		m.behind, m.upTo, m.entries = string(r.Bytes()), r.marks(), r.entries()
		if r.Bad {
			return nil, errors.New("cannot decode shard message")
		}
		list = append(list, m)
	}
	return list, nil
}

// Shard is what the message is about.
func (m *Message) Shard() replica.ID { return m.shard }

// Size is about what the message takes.
func (m *Message) Size() (bytes int) {
	for _, e := range m.entries {
		bytes += size(e)
	}
	return bytes + 100
}

// Refuse answers a question about a shard that the store does not have.
func (m *Message) Refuse() *Message {
	return &Message{shard: m.shard, from: m.to, to: m.from, number: m.number, refused: true}
}

// Refused reports whether the sender has declined the question.
func (m *Message) Refused() bool { return m.refused }

// From is the store that has sent the message.
func (m *Message) From() uint64 { return m.from }
