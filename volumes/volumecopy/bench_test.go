//go:build linux

package volumecopy_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// BenchmarkMove copies a 1 GiB table and 3,000 small files within one disk, without a network. Before the
// final pass, 2,000 random pages of the table and 100 small files change.
func BenchmarkMove(b *testing.B) {
	const tableSize, pageSize = 1 << 30, 8 << 10
	from := b.TempDir()
	table := filepath.Join(from, "table")
	small := func(k int) string { return filepath.Join(from, fmt.Sprint(k)) }

	for offset := int64(0); offset < tableSize; offset += 16 << 20 {
		must(b, writeAt(table, randomBytes(16<<20), offset))
	}
	for k := range 3000 {
		must(b, writeAt(small(k), randomBytes(pageSize), 0))
	}

	var cp, first, final time.Duration
	timed := func(sum *time.Duration, f func() error) {
		unix.Sync()
		began := time.Now()
		must(b, f())
		*sum += time.Since(began)
	}

	for b.Loop() {
		to := b.TempDir()
		timed(&cp, exec.Command("sh", "-c", `cp -a --reflink=never "$0" "$1/copy" && sync -f "$1"`, from, to).Run)
		must(b, os.RemoveAll(filepath.Join(to, "copy")))

		p := newPairIn(b, from, to)
		p.sender.SettleAll()
		timed(&first, p.pass)

		for range 2000 {
			must(b, writeAt(table, randomBytes(pageSize), rand.Int64N(tableSize/pageSize)*pageSize))
		}
		for k := range 100 {
			must(b, writeAt(small(k), randomBytes(pageSize), 0))
		}
		timed(&final, p.final)
		must(b, os.RemoveAll(to))
	}

	b.ReportMetric(cp.Seconds()/float64(b.N), "cp-s")
	b.ReportMetric(first.Seconds()/float64(b.N), "first-pass-s")
	b.ReportMetric(final.Seconds()/float64(b.N), "final-pass-s")
}
