package backup_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/fsm"
)

func replacing(action durablekeys.Action, afterErasure uint64) durablekeys.Repair {
	return durablekeys.Repair{Key: "1", Action: action, AfterErasure: afterErasure, Values: []durablekeys.Value{{Name: "v", JSON: []byte("1")}}}
}

func TestAReplacementMustNameTheLastErasureOfItsKey(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		behind := b.State()
		b.repair(durablekeys.Erase, "1")
		first := b.State().LastErasure("bank", "1")
		b.pass(time.Second)
		b.repair(durablekeys.Erase, "1")

		for name, r := range map[string]durablekeys.Repair{
			"values":             replacing(durablekeys.Replace, 0),
			"a part":             replacing(durablekeys.Stage, 0),
			"an earlier erasure": replacing(durablekeys.Replace, first),
			"an alarm":           {Key: "1", Action: durablekeys.Replace, Alarm: time.Now().Add(time.Hour)},
		} {
			b.Nodes()["n1"].Lag.Store(behind)
			if err := b.change(b.repairer(), r); err == nil || !strings.Contains(err.Error(), "the cluster has erased the key") {
				b.t.Errorf("%s: %v", name, err)
			}
			b.wantValues("1", "")
		}

		deletion := durablekeys.Repair{Key: "1", Action: durablekeys.Replace}
		for _, r := range []durablekeys.Repair{deletion, replacing(durablekeys.Replace, b.State().LastErasure("bank", "1"))} {
			b.pass(time.Second)
			if err := b.change(b.repairer(), r); err != nil {
				b.t.Error(err)
			}
		}
		b.wantValues("1", "v=1")
	})
}

// overtakenStore calls first before it passes a request on.
type overtakenStore struct {
	repair.Store
	first func()
}

func (s overtakenStore) Do(ctx context.Context, group string, keyspace uint64, key string, r *entries.Request) ([]byte, error) {
	s.first()
	return s.Store.Do(ctx, group, keyspace, key, r)
}

func TestAReplacementThatOverlapsAnErasureFails(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		repairer := b.repairer()
		repairer.Store = overtakenStore{repairer.Store, sync.OnceFunc(func() { b.repair(durablekeys.Erase, "1") })}

		if err := b.change(repairer, replacing(durablekeys.Replace, 0)); err == nil || !strings.Contains(err.Error(), "may be back") {
			b.t.Errorf("the replacement has ended with %v", err)
		}
	})
}
