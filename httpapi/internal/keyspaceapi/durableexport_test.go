package keyspaceapi_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/httpapi/internal/keyspaceapi"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// A key without a head is damaged, so the error shows when the assembler has put it together.
func TestKeysAreNotKeptUntilTheEndOfTheShard(t *testing.T) {
	a := keyspaceapi.Assembler{Take: func(*durablekeys.Whole) error { return nil }}
	var failures []bool
	for _, name := range []string{"v{anna}a", "v{anna}b", entries.HeadName("ben")} {
		failures = append(failures, a.Add([]*store.Entry{{Key: name}}) != nil)
	}

	if !slices.Equal(failures, []bool{false, false, true}) {
		t.Errorf("the pages have failed: %v", failures)
	}
}
