package replica_test

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

func newKeeper(id replica.ID) *replica.Replica {
	return replica.New(id, &noteCounter{}, replica.Limits{Entries: 10, Bytes: 1000, Kept: 1000})
}

// checkOverdue compares a replica's overdue bytes with the size of a new one that has only the values before a mark.
func checkOverdue(t *testing.T, r *replica.Replica, mark int64) {
	t.Helper()
	overdue := newKeeper(replica.ID{})
	r.Items().ScanNewest("", func(i logged.Item) bool {
		if !i.Deleted && replica.KeptFrom <= i.At && i.At < mark {
			overdue.PutNext(replica.EntryOf(i, nil), true)
		}
		return true
	})

	inSteps := 0
	r.Items().ScanOverdue(func(_ int64, packed, _ int) bool {
		inSteps += packed
		return true
	})
	if got, want := r.PackedSize().OverdueBytes, overdue.PackedSize().Bytes; got != want || inSteps != want {
		t.Fatalf("%d bytes are overdue, and %d in their steps; want %d", got, inSteps, want)
	}
}

func TestOverdueBytesEqualARecount(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	someExpiry := func() int64 { return replica.KeptFrom + random.Int64N(300_000) }
	id := replica.ID{Keyspace: 1}
	r, mark := newKeeper(id), int64(0)

	for range 2000 {
		e := &replica.Entry{Key: strconv.Itoa(random.IntN(40)), Value: strings.Repeat("x", random.IntN(50)), At: someExpiry()}
		switch random.IntN(10) {
		case 0:
			r.Items().MarkOverdue(someExpiry())
			mark = r.Items().OverdueBefore()
		case 1:
			r.Freeze() // its clone undoes what is not committed
		case 2:
			r.PutNext(e, true)
			for isDone := false; !isDone; {
				isDone = r.Items().Clean(0, true, nil)
			}
		case 3:
			r.PutNext(&replica.Entry{Key: e.Key, Deleted: true, At: 1}, false)
		case 4:
			e.At = random.Int64N(2)
			r.PutNext(e, false)
		default:
			r.PutNext(e, false)
		}
		checkOverdue(t, r, mark)
	}

	split := replica.Split(id, &fsm.Keyspace{ID: 1, FirstShards: 1, Shards: 2})
	parts := []*replica.Replica{newKeeper(split.Parts(id)[0]), newKeeper(split.Parts(id)[1])}
	r.Split(split, parts)
	for _, part := range parts {
		part.Items().MarkOverdue(mark)
		checkOverdue(t, part, mark)
	}
}

// A table with values in the log is rebuilt by a rewrite or a copy, and is not cloned.
func TestACopyKeepsTheMark(t *testing.T) {
	r := newKeeper(replica.ID{})
	receipt := &replica.Entry{Key: "a", At: replica.KeptFrom}
	r.PutNext(receipt, true)
	r.Items().MarkOverdue(replica.KeptFrom + 60_000)
	before := r.PackedSize()

	r.ReplaceByCopy(receipt)
	if after := r.PackedSize(); after.OverdueBytes != before.Bytes {
		t.Errorf("the size was %+v, and is %+v", before, after)
	}
}
