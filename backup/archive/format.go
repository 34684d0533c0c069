// Package archive writes, reads and verifies the file of a backup. It needs no cluster.
//
// The file is in the format of age, encrypted to the recovery key. Its plain text is:
//
//	"PLBACKUP" | version (u16)
//	section*:  begin (the name), data*, end or abort
//
// Each record is a kind (one byte), a length (uvarint) and a payload. The first section is the state and the last one the
// trailer. A writer that fails writes no trailer and does not end the encrypted stream, so its file counts as cut off.
package archive

import (
	"encoding/binary"
	"math"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	magic = "PLBACKUP"
	// Version is the format that is written, and the newest that is read.
	Version = 1
	// maxRecord bounds the payload of a record.
	maxRecord = 16 << 20
	// chunk is the payload of the records of a stream of bytes.
	chunk = 256 << 10
)

// The kinds of records.
const (
	recordBegin = 'B'
	recordData  = 'D'
	recordEnd   = 'E'
	recordAbort = 'A' // the section's source has failed, and its data does not count
)

// The names of sections, or their prefixes. They are also what users name.
const (
	State    = "state"
	Artifact = "artifact/"
	Keyspace = "keyspace/"
	Volume   = "volume/"
	Secret   = "secret/" // no section: it is part of the state
	files    = "files/"
	layout   = "layout/"
	trailer  = "trailer"
)

// Trailer is the last section.
type Trailer struct {
	Summary client.BackupSummary `json:"summary"`
	// Tokens are those of the cluster, without their hashes. They cannot be restored, only named.
	Tokens []fsm.Token `json:"tokens,omitempty"`
	// Apart names the keyspaces that could not be cut together with those that are linked to them.
	Apart []string `json:"apart,omitempty"`
}

// Page is a record of a keyspace: entries of one shard, in the order of their revisions.
type Page struct {
	Shard   int
	Entries []Entry
}

// Entry is a key with its value.
type Entry struct {
	Key, Value string
	Revision   uint64
	// Expires is in milliseconds of Unix time; 0 for never.
	Expires int64
}

// Bytes is the size of the keys and values.
func (p *Page) Bytes() (n int64) {
	for _, e := range p.Entries {
		n += int64(len(e.Key) + len(e.Value))
	}
	return n
}

func (p *Page) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(p.Shard))
	for _, e := range p.Entries {
		for _, n := range []uint64{e.Revision, uint64(e.Expires), uint64(len(e.Key)), uint64(len(e.Value))} {
			b = binary.AppendUvarint(b, n)
		}
		b = append(append(b, e.Key...), e.Value...)
	}
	return b
}

func decodePage(b []byte) (*Page, error) {
	isBad := false
	number := func(most uint64) uint64 {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > most {
			isBad = true
			return 0
		}
		b = b[size:]
		return n
	}

	p := &Page{Shard: int(number(fsm.MaxShards))}
	for len(b) > 0 && !isBad {
		e := Entry{Revision: number(math.MaxInt64), Expires: int64(number(math.MaxInt64))}
		key, value := number(maxRecord), number(maxRecord)
		if key+value > uint64(len(b)) {
			isBad = true
			break
		}

		e.Key, e.Value = string(b[:key]), string(b[key:key+value])
		b = b[key+value:]
		p.Entries = append(p.Entries, e)
	}

	if isBad || len(p.Entries) == 0 {
		return nil, errDamaged("a page of keys does not decode")
	}
	return p, nil
}

func errDamaged(format string, args ...any) error {
	return fsm.Errorf(fsm.Invalid, "backup", "", "is cut off or damaged: "+format, args...).WithHint("use another copy, or an earlier backup")
}
