package fsmtest

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"

	"github.com/pacelinehq/paceline/fsm"
)

// WithPoolRows returns a copy of a state that has exactly these pools and machines. It is for tests of what reads the
// rows: through commands they would need invitations, a provider and real time.
func WithPoolRows(s *fsm.State, pools []*fsm.NodePool, machines []*fsm.PoolMachine) *fsm.State {
	snapshot := []byte("PLSNAP\x01\x00")
	snapshot = appendSection(snapshot, "header", []fsm.SnapshotHeader{{}})
	snapshot = appendSection(snapshot, fsm.TableNodePools, pools)
	snapshot = appendSection(snapshot, fsm.TablePoolMachines, machines)
	snapshot = appendSection(snapshot, "fixture", []any{}) // with an unknown section, no digest is expected

	rows, err := fsm.ReadSnapshot(bytes.NewReader(append(snapshot, 0)))
	if err != nil {
		panic(err)
	}

	s = s.At(s.Index(), s.Term())
	s.NodePools, s.PoolMachines = rows.NodePools, rows.PoolMachines
	return s
}

func appendSection[T any](snapshot []byte, name string, rows []T) []byte {
	section := append(binary.AppendUvarint(nil, uint64(len(name))), name...)
	for _, row := range rows {
		raw, err := json.Marshal(row)
		if err != nil {
			panic(err)
		}
		section = append(binary.AppendUvarint(section, uint64(len(raw))+1), raw...)
	}
	section = append(section, 0)

	sum := crc32.Checksum(section, crc32.MakeTable(crc32.Castagnoli))
	return binary.LittleEndian.AppendUint32(append(snapshot, section...), sum)
}
