package job_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/job"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// delayed is a node that does something before each call.
type delayed struct {
	*storetest.Node
	before func()
}

func (d delayed) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	d.before()
	return d.Node.Call(ctx, node, method, req)
}

// The boundaries move during the job, and the number of shards stays.
func TestJobBeginsAgainAfterASwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWorld(t, 60, nil)
		defer w.Close()
		w.Reshard("orders", fsm.Layout{Strategy: fsm.ByRange, Splits: []string{"order/2", "order/3"}})

		begun, switched := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(switched)
			<-begun
			w.Reshard("orders", fsm.Layout{Splits: []string{"order/4", "order/5"}})
		}()
		begin := sync.OnceFunc(func() { close(begun) })
		awaitSwitch := func() {
			begin()
			<-switched
		}

		n := w.Nodes()["n1"]
		jobs := job.New(job.Config{Node: "n", Cluster: delayed{n, awaitSwitch}, Store: n.Store})
		r, err := jobs.Run(t.Context(), "orders", job.Spec{Prefix: "order/", Reduce: "count"}, quiet)
		if err != nil || r.Keys != 60 {
			t.Errorf("%+v, %v; want 60 keys", r, err)
		}
	})
}
