package cluster

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/hashicorp/raft"
)

// positionSize is the length of the header before the state in a Raft snapshot.
// The header holds the snapshot's index and term.
//
// Raft does not tell an FSM at which index it restores a snapshot. The state's
// own index may be lower, because Raft's own entries follow it, or unrelated,
// after a restore under the first release. A node that used it would wait for
// entries that never come. So Open replaces the header by the true position.
const positionSize = 16

// snapshotStore replaces the header of each snapshot by its true position.
type snapshotStore struct {
	raft.SnapshotStore
}

// Open implements [raft.SnapshotStore].
func (s snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	if _, err := io.CopyN(io.Discard, r, positionSize); err != nil {
		closeQuietly(r)
		return nil, nil, err
	}
	return meta, struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(encodePosition(meta.Index, meta.Term)), r), r}, nil
}

// encodePosition returns the header of a Raft snapshot.
func encodePosition(index, term uint64) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, positionSize), index)
	return binary.BigEndian.AppendUint64(b, term)
}

// readPosition reads the header of a Raft snapshot.
func readPosition(r io.Reader) (index, term uint64, err error) {
	var b [positionSize]byte
	if _, err = io.ReadFull(r, b[:]); err != nil {
		return 0, 0, err
	}
	return binary.BigEndian.Uint64(b[:]), binary.BigEndian.Uint64(b[8:]), nil
}
