package fsm

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"time"
)

// The format of a log entry, all integers little-endian or uvarint:
//
//	magic 0x9C | version | minReader | flags | crc32c of all the rest
//	time (unix ns) | origin node, boot, seq | number of commands
//	then for each: flags, name, actor, request id, body (each with its length),
//	its fingerprint if a flag says so, which needs a reader of version 2,
//	its client if another flag says so, which needs one of version 3,
//	and its precondition if a third flag says so, which needs one of version 4
//
// The CRC is ours because the log store has none: a bit that flips on disk
// would otherwise be applied by one replica only.
const (
	entryMagic       = 0x9C
	entryVersion     = 4
	entryHeader      = 8
	flagIgnore       = 1
	flagFingerprint  = 2
	flagClient       = 4
	flagPrecondition = 8

	// MaxBatch is the most commands that one entry may hold.
	MaxBatch = 4096
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// BatchID identifies a batch of commands from the node that accepted them.
type BatchID struct {
	// Node is the name of the accepting node; empty switches the check for
	// repeated batches off.
	Node string
	// Boot is the node's incarnation, Seq counts its batches from 1.
	Boot uint64
	Seq  uint64
}

// Entry is the content of one log entry: commands that are applied together,
// in order, each succeeding or failing by itself.
type Entry struct {
	Time     time.Time
	Batch    BatchID
	Commands []Envelope
}

// CorruptError is an entry whose bytes are not what was written.
type CorruptError struct{ Reason string }

// Error says what does not fit.
func (e *CorruptError) Error() string { return "log entry is corrupt: " + e.Reason }

// TooNewError is an entry of a format that this binary does not read.
type TooNewError struct{ Version int }

// Error names the format and what to do.
func (e *TooNewError) Error() string {
	return "the log holds an entry of a newer format; start a newer paceline on this node"
}

// Encode writes the entry in the log's format.
func (e *Entry) Encode() []byte {
	b := make([]byte, entryHeader, 128)
	version := e.version()
	b[0], b[1], b[2] = entryMagic, version, version
	b = binary.AppendUvarint(b, uint64(e.Time.UnixNano()))
	b = appendBytes(b, e.Batch.Node)
	b = binary.AppendUvarint(b, e.Batch.Boot)
	b = binary.AppendUvarint(b, e.Batch.Seq)
	b = appendCommands(b, e.Commands)
	binary.LittleEndian.PutUint32(b[4:], entrySum(b))
	return b
}

// version returns the lowest version of the format that has all that the entry holds.
func (e *Entry) version() byte {
	version := byte(1)
	for _, c := range e.Commands {
		switch {
		case c.Precondition != Precondition{}:
			return 4
		case c.Client != Client{}:
			version = 3
		case c.Fingerprint != 0:
			version = max(version, 2)
		}
	}
	return version
}

// EncodeCommands writes commands without an entry around them: the form in
// which a node forwards a batch to the leader.
func EncodeCommands(list []Envelope) []byte { return appendCommands(nil, list) }

// DecodeCommands reads what EncodeCommands wrote. The result refers to b.
func DecodeCommands(b []byte) ([]Envelope, error) {
	r := reader{b: b}
	list := r.commands(nil)
	return list, r.done()
}

// CheckEntry reports whether data is an intact entry, without decoding it.
func CheckEntry(data []byte) error {
	switch {
	case len(data) < entryHeader:
		return &CorruptError{"it is too short"}
	case data[0] != entryMagic:
		return &CorruptError{"it has no entry header"}
	case entrySum(data) != binary.LittleEndian.Uint32(data[4:]):
		return &CorruptError{"its checksum does not match"}
	}
	return nil
}

// entrySum is the checksum of an entry but for the checksum itself.
func entrySum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:4], castagnoli), castagnoli, b[entryHeader:])
}

// DecodeEntry checks and reads an entry. The result refers to data.
func DecodeEntry(data []byte) (*Entry, error) {
	e := &Entry{}
	if err := e.decode(data); err != nil {
		return nil, err
	}
	return e, nil
}

// decode is DecodeEntry into e, whose list of commands it overwrites.
func (e *Entry) decode(data []byte) error {
	if err := CheckEntry(data); err != nil {
		return err
	}
	if data[2] > entryVersion {
		return &TooNewError{Version: int(data[2])}
	}
	r := reader{b: data[entryHeader:]}
	e.Time = time.Unix(0, int64(r.uvarint())).UTC()
	e.Batch.Node = string(r.bytes())
	e.Batch.Boot = r.uvarint()
	e.Batch.Seq = r.uvarint()
	e.Commands = r.commands(e.Commands)
	return r.done()
}

func appendBytes[S string | []byte](b []byte, s S) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendCommands(b []byte, list []Envelope) []byte {
	size := 0
	for _, c := range list {
		size += len(c.Name) + len(c.Actor) + len(c.RequestID) + len(c.Body) + 80
	}
	b = binary.AppendUvarint(slices.Grow(b, size), uint64(len(list)))
	for _, c := range list {
		var flags byte
		if c.Ignorable {
			flags |= flagIgnore
		}
		if c.Fingerprint != 0 {
			flags |= flagFingerprint
		}
		if c.Client != (Client{}) {
			flags |= flagClient
		}
		if c.Precondition != (Precondition{}) {
			flags |= flagPrecondition
		}
		b = append(b, flags)
		b = appendBytes(b, c.Name)
		b = appendBytes(b, c.Actor)
		b = appendBytes(b, c.RequestID)
		b = appendBytes(b, c.Body)
		if c.Fingerprint != 0 {
			b = binary.AppendUvarint(b, c.Fingerprint)
		}
		if c.Client != (Client{}) {
			b = appendBytes(b, c.Client.Address)
			b = appendBytes(b, c.Client.Route)
			b = appendBytes(b, c.Client.Request)
			b = appendBytes(b, c.Client.Name)
		}
		if c.Precondition != (Precondition{}) {
			b = appendBytes(b, c.Precondition.Table)
			b = appendBytes(b, c.Precondition.Key)
			b = binary.AppendUvarint(b, c.Precondition.Revision)
		}
	}
	return b
}

// reader takes fields off a byte slice and remembers whether one was missing.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.bad, r.b = true, nil
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) byte() byte {
	if len(r.b) == 0 {
		r.bad = true
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

func (r *reader) bytes() []byte {
	n := r.uvarint()
	if n > uint64(len(r.b)) {
		r.bad, r.b = true, nil
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}

// text reads a string, and allocates none if it is the likely one.
func (r *reader) text(likely string) string {
	if b := r.bytes(); string(b) != likely {
		return string(b)
	}
	return likely
}

// commands reads a list of commands, into spare if it has the capacity.
func (r *reader) commands(spare []Envelope) []Envelope {
	n := r.uvarint()
	if n > MaxBatch {
		r.bad = true
		return nil
	}
	list := slices.Grow(spare[:0], int(n))
	var last Envelope
	for range n {
		flags := r.byte()
		c := Envelope{
			Ignorable: flags&flagIgnore != 0,
			Name:      r.text(last.Name),
			Actor:     r.text(last.Actor),
			RequestID: string(r.bytes()),
			Body:      r.bytes(),
		}
		if flags&flagFingerprint != 0 {
			c.Fingerprint = r.uvarint()
		}
		if flags&flagClient != 0 {
			c.Client = Client{Address: r.text(last.Client.Address), Route: r.text(last.Client.Route), Request: string(r.bytes()), Name: string(r.bytes())}
		}
		if flags&flagPrecondition != 0 {
			c.Precondition = Precondition{Table: string(r.bytes()), Key: string(r.bytes()), Revision: r.uvarint()}
		}
		list, last = append(list, c), c
		if r.bad {
			return nil
		}
	}
	return list
}

func (r *reader) done() error {
	if r.bad || len(r.b) != 0 {
		return &CorruptError{"its field lengths are inconsistent"}
	}
	return nil
}
