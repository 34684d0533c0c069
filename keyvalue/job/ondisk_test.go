package job_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/job"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func TestJobReadsValuesFromTheLogOrFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, disk := storetest.New(t, nil), &storetest.Disk{IsEager: true, SpareLog: 64 << 20}
		defer w.Close()
		n1 := w.Start("n1", disk)
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: shards}})
		for n := range 100 {
			if _, err := n1.Store.Put(t.Context(), "orders", fmt.Sprint("order/", n), fmt.Appendf(nil, `{"total":%d}`, n), 0, nil); err != nil {
				t.Fatal(err)
			}
		}

		jobs, sum := jobsOn(n1, nil), job.Spec{Value: "/total", Reduce: "sum"}
		if r, err := jobs.Run(t.Context(), "orders", sum, quiet); err != nil || r.Value != 4950.0 {
			t.Errorf("the job has got %+v, %v", r, err)
		}

		disk.Spoil(`{"total":42}`, storetest.ReadFault{FlipsBit: true})
		if r, err := jobs.Run(t.Context(), "orders", sum, quiet); err == nil || !strings.Contains(err.Error(), "cannot be read from a disk") {
			t.Errorf("with a lost value, the job has got %+v, %v", r, err)
		}
	})
}
