package job_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/keyvalue/job"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// BenchmarkCompute measures what a node does for one value.
func BenchmarkCompute(b *testing.B) {
	list := make([]*store.Entry, 10_000)
	for i := range list {
		list[i] = &store.Entry{Key: fmt.Sprint(i), Value: fmt.Sprintf(`{"id":%d,"customer":{"name":"Somebody Else","country":"c%d"},"items":[1,2,3],"total":%d.%02d,"paid":true}`, i, i%5, i%1000, i%100)}
	}
	for _, s := range []job.Spec{{Reduce: "count"}, {Reduce: "sum", Value: "/total"}, {Reduce: "sum", Value: "/total", By: "/customer/country"}} {
		b.Run(fmt.Sprintf("%s %s by %s", s.Reduce, s.Value, s.By), func(b *testing.B) {
			for n := 0; n < b.N; n += len(list) {
				if _, err := job.Compute(s, list[:min(len(list), b.N-n)]); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
