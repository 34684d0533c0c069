package table_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// BenchmarkScatteredWrites replaces rows all over a table, 24 in each generation, as the entries of many clients do.
func BenchmarkScatteredWrites(b *testing.B) {
	spec := &table.Spec[string]{Name: "rows", Key: func(row *string) string { return *row }}
	for _, size := range []int{1_000, 20_000, 200_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			t := table.New(spec, nil)
			rows := table.Of(&t)
			keys := make([]string, size)
			for i := range keys {
				keys[i] = fmt.Sprintf("w%d-%d", i%64, i/64)
				rows.SetHashed(0, &keys[i], 0)
			}
			random := rand.New(rand.NewPCG(1, 2))

			b.ReportAllocs()
			for n := uint64(0); b.Loop(); n++ {
				rows.SetHashed(1+n/24, &keys[random.IntN(size)], 0)
			}
		})
	}
}
