package keyspaceapi_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/httpapi/internal/keyspaceapi"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// A key without a head is damaged, so the error shows when the assembler has put it together.
func TestOrderedKeysAreNotKeptUntilTheEndOfTheShard(t *testing.T) {
	for _, isOrdered := range []bool{true, false} {
		add := keyspaceapi.NewAssembler(isOrdered)
		var failures []bool
		for _, name := range []string{"v{anna}a", "v{anna}b", entries.HeadName("ben")} {
			failures = append(failures, add([]*store.Entry{{Key: name}}) != nil)
		}

		if !slices.Equal(failures, []bool{false, false, isOrdered}) {
			t.Errorf("ordered: %t; the pages have failed: %v", isOrdered, failures)
		}
	}
}
