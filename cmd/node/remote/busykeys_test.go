package remote_test

import (
	"context"
	"errors"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/durablekeys"
)

func TestBusiestKeysNameTheNodesThatDoNotRespond(t *testing.T) {
	q, serving, older := durablekeys.LoadQuery{Group: "lots", Limit: 5}, newLaterWire(), newWire()
	nodes := serving.state.Nodes.Len()
	older.handlers["busy-keys"] = func(context.Context, []byte) ([]byte, error) { return nil, errors.New("unknown call") }

	if keys, missing := remote.NewBusyKeys(serving).Busiest(t.Context(), q); len(keys) != 1 || keys[0].Turns != nodes || len(missing) > 0 {
		t.Errorf("the keys are %+v, and %q are missing", keys, missing)
	}
	if keys, missing := remote.NewBusyKeys(older).Busiest(t.Context(), q); len(keys) > 0 || len(missing) != nodes {
		t.Errorf("nodes without the call have the keys %+v, and %q are missing", keys, missing)
	}
}
