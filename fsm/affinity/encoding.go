package affinity

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// In a snapshot a set is a head and then packs of sessions. Each of these records
// begins with the format's version, its kind, and the group.
const (
	format   = 1
	kindHead = 'h'
	kindPack = 'p'
	rowBytes = 28
	packRows = 4096
)

// setTable holds the sticky sessions. A row is the [Set] of one group, so that a command
// makes one change however many sessions it writes. Sets hash and encode themselves.
type setTable struct{ table.Rows }

// digest returns a hash of the content, whatever the order in which it was written.
func (s *Set) digest() uint64 { return s.rowsSum + s.headSum }

// RecomputeDigest implements [table.Any].
func (t *setTable) RecomputeDigest() (sum uint64) {
	for set := range t.Values {
		s := set.(*Set)
		sum += s.hashHead()
		for r := range s.tree.from([16]byte{}) {
			sum += s.hash(r)
		}
	}
	return sum
}

func (s *Set) hash(r *row) uint64 {
	return xxh3.HashSeed(appendRow(make([]byte, 0, rowBytes), r), s.seed)
}

func (s *Set) hashHead() uint64 { return xxh3.HashSeed(s.head(), s.seed) }

func appendRow(b []byte, r *row) []byte {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(append(b, r.key[:]...), r.slot), r.epoch), r.seen)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// begin returns the beginning of a record.
func (s *Set) begin(kind byte) []byte { return appendString([]byte{format, kind}, s.group) }

// head returns the record with all that a set has besides its sessions.
func (s *Set) head() []byte {
	b := s.begin(kindHead)
	for _, n := range []uint64{s.totals.Assigned, s.totals.Moved, s.totals.Expired, s.totals.Deleted, uint64(len(s.slots))} {
		b = binary.AppendUvarint(b, n)
	}
	for _, slot := range s.slots {
		b = binary.AppendUvarint(b, uint64(slot.number))
		b = appendString(b, slot.Instance)
		b = binary.AppendVarint(b, int64(slot.Incarnation))
		b = binary.AppendUvarint(b, uint64(slot.count))
	}
	return b
}

// WriteRows implements [table.Any].
func (t *setTable) WriteRows(write func(record string) error) error {
	for set := range t.Values {
		s := set.(*Set)
		if err := write(string(s.head())); err != nil {
			return err
		}
		pack := s.begin(kindPack)
		start, left := len(pack), s.Len()
		for r := range s.tree.from([16]byte{}) {
			pack, left = appendRow(pack, r), left-1
			if left == 0 || len(pack) == start+packRows*rowBytes {
				if err := write(string(pack)); err != nil {
					return err
				}
				pack = pack[:start]
			}
		}
	}
	return nil
}

// ReadRow implements [table.Any]: it adds a record to the set of its group. The token is the generation
// of the state that is read. That is the number of a restore's pieces at most, and each of them
// has raised the revision, from which the tokens of later drafts are made.
func (t *setTable) ReadRow(j table.Journal, _ table.Any, record []byte) error {
	f := fields{bytes.NewBuffer(record[min(2, len(record)):])}
	s, ok := newSet(f.string()), false
	if old, begun := t.Get(s.group).(*Set); begun {
		*s = *old
		rows, isPack := bytes.CutPrefix(record, s.begin(kindPack))
		ok = isPack && s.readPack(j.Generation, rows)
	} else {
		ok = s.readHead(f) && bytes.Equal(s.head(), record)
	}
	if !ok {
		return errors.New("row of table sessions does not decode")
	}
	t.SetHashed(j.Generation, s, s.digest())
	return nil
}

// fields takes fields off a head. It reports no errors: a damaged head is found
// when the set that was read from it encodes to other bytes.
type fields struct{ *bytes.Buffer }

func (f fields) number() uint64 {
	n, _ := binary.ReadUvarint(f)
	return n
}

func (f fields) string() string { return string(f.Next(int(min(f.number(), uint64(f.Len()))))) }

func (s *Set) readHead(f fields) bool {
	s.totals = SessionTotals{Assigned: f.number(), Moved: f.number(), Expired: f.number(), Deleted: f.number()}
	for n, last := f.number(), uint32(0); n > 0; n-- {
		number, instance := uint32(f.number()), f.string()
		if number <= last {
			return false
		}
		incarnation, _ := binary.ReadVarint(f)
		s.slots, last = append(s.slots, slot{Owner{instance, int(incarnation)}, number, uint32(f.number())}), number
	}
	s.headSum = s.hashHead()
	return true
}

func (s *Set) readPack(token uint64, b []byte) bool {
	for le := binary.LittleEndian; len(b) >= rowBytes; b = b[rowBytes:] {
		r := row{key: [16]byte(b), slot: le.Uint32(b[16:]), epoch: le.Uint32(b[20:]), seen: le.Uint32(b[24:])}
		if _, twice := s.tree.put(token, &r); twice || s.slotAt(r.slot) < 0 {
			return false
		}
		s.rowsSum += s.hash(&r)
	}
	return len(b) == 0
}
