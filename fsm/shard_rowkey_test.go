package fsm_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// Snapshots have these keys.
func TestTheKeyOfARowOfShards(t *testing.T) {
	long := strings.Repeat("k", 63)
	for want, row := range map[string]fsm.ReplicaRow{
		"data/00000":    {Keyspace: "data"},
		"data/00064":    {Keyspace: "data", First: 64},
		"data/65472":    {Keyspace: "data", First: 65472},
		"data/131072":   {Keyspace: "data", First: 131072},
		long + "/00128": {Keyspace: long, First: 128},
	} {
		if got := row.Key(); got != want {
			t.Errorf("the key is %q, want %q", got, want)
		}
	}
}
