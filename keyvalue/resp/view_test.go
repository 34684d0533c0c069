package resp_test

import (
	"context"
	"sync/atomic"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// view is the cluster as the servers of a node see it.
type view struct {
	*storetest.Node
	isUnsure atomic.Bool // the newest state cannot be had
	// intercept, if set, takes the place of each call to another node.
	intercept atomic.Pointer[func(ctx context.Context, node string, call func() ([]byte, error)) ([]byte, error)]
}

// Call implements [resp.Peers].
func (v *view) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	call := func() ([]byte, error) { return v.Node.Call(ctx, node, method, req) }
	if intercept := v.intercept.Load(); intercept != nil {
		return (*intercept)(ctx, node, call)
	}
	return call()
}

// StrongState implements [store.Cluster].
func (v *view) StrongState(ctx context.Context) (*fsm.State, error) {
	if v.isUnsure.Load() {
		return nil, fsm.Errorf(fsm.NoLeader, "", "", "no leader")
	}
	return v.Node.StrongState(ctx)
}
