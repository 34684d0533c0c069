package affinity_test

import (
	"bytes"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// records returns the encoding of a set with two sessions.
func records(t testing.TB) (head, pack []byte) {
	m := sticky(t, 1, fsm.StickyTable)
	step(t, m, 0, fsm.OnSessions(affinity.AssignSessions{Group: "web", Keys: keysOf(key{}, key{15: 1})}))
	var list [][]byte
	err := affinity.Tables(&m.State().Sessions)[0].WriteRows(func(record string) error {
		list = append(list, []byte(record))
		return nil
	})
	if err != nil || len(list) != 2 {
		t.Fatalf("%d records, %v", len(list), err)
	}
	return list[0], list[1]
}

// decode reports whether records are taken, and whether the rolling digest matches them.
func decode(records ...[]byte) (taken, matches bool) {
	sets := affinity.Tables(&fsm.NewState().Sessions)[0]
	for _, record := range records {
		if sets.ReadRow(table.Journal{}, nil, record) != nil {
			return false, true
		}
	}
	return true, sets.Digest() == sets.RecomputeDigest()
}

// TestDamagedRecords: records that are cut short, twice there, without their
// head or with a slot that is not in it are refused; all others are taken as
// they are.
func TestDamagedRecords(t *testing.T) {
	head, pack := records(t)
	if taken, matches := decode(head, pack); !taken || !matches {
		t.Fatal("good rows are refused")
	}
	start := len(pack) - 2*28
	wrongSlot := bytes.Clone(pack)
	wrongSlot[start+16] = 99
	newer := bytes.Clone(head)
	newer[0] = 2
	for name, list := range map[string][][]byte{
		"no head": {pack}, "two heads": {head, head}, "twice": {head, pack, pack}, "another group": {head, append([]byte{1, 'p', 1, 'x'}, pack[start:]...)},
		"unknown slot": {head, wrongSlot}, "unknown kind": {head, {1, 'x', 3, 'w', 'e', 'b'}}, "newer": {newer}, "empty": {{}},
		"longer head": {append(bytes.Clone(head), 0)}, "endless slots": {{1, 'h', 0, 0, 0, 0, 0, 255, 255, 255, 255, 255, 255, 255, 255, 1}},
	} {
		if taken, _ := decode(list...); taken {
			t.Errorf("%s: the rows were taken", name)
		}
	}
	for n := range head {
		if taken, _ := decode(head[:n]); taken {
			t.Errorf("%d of %d bytes of the head were taken", n, len(head))
		}
	}
	for n := start + 1; n < len(pack); n++ {
		if taken, _ := decode(head, pack[:n]); taken && (n-start)%28 != 0 {
			t.Errorf("%d of %d bytes of the sessions were taken", n, len(pack))
		}
	}
}

func FuzzDecode(f *testing.F) {
	head, pack := records(f)
	f.Add(head, pack)
	f.Fuzz(func(t *testing.T, a, b []byte) {
		if taken, matches := decode(a, b); taken && !matches {
			t.Fatal("the rolling digest differs from the rows")
		}
	})
}

// TestRoom: a group that is full takes no new sessions, and goes on serving those that it has.
func TestRoom(t *testing.T) {
	for more, want := range []bool{true, true, false} {
		if err := affinity.CheckRoom(affinity.MaxSessions-1, more); (err == nil) != want {
			t.Errorf("room for %d: %v", more, err)
		}
	}
	if err := affinity.CheckRoom(affinity.MaxSessions+5, 0); err != nil {
		t.Errorf("sessions that are there: %v", err)
	}
}
