package table

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// BenchmarkScatteredWrites replaces rows all over a table, 24 in each generation, as the entries of many clients do.
func BenchmarkScatteredWrites(b *testing.B) {
	for _, size := range []int{1_000, 20_000, 200_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			rows := New(&Spec[string]{Name: "rows", Encoded: true}, nil).table
			keys := make([]string, size)
			for i := range keys {
				keys[i] = fmt.Sprintf("w%d-%d", i%64, i/64)
				rows.set(keys[i], &row{raw: keys[i]})
			}
			random := rand.New(rand.NewPCG(1, 2))

			b.ReportAllocs()
			for n := uint64(0); b.Loop(); n++ {
				key := keys[random.IntN(size)]
				rows.own(1 + n/24)
				rows.rows.Get(key)
				rows.set(key, &row{raw: key})
			}
		})
	}
}
