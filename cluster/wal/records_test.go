package wal_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/cluster/wal"
)

// TestRecords drops the older part of a log, and finds the rest after a restart.
func TestRecords(t *testing.T) {
	dir := t.TempDir()
	r, err := wal.OpenRecords(dir)
	must(t, err)
	record := func(n uint64) []byte { return bytes.Repeat([]byte{byte(n)}, 1<<20) }
	for n := uint64(1); n <= 40; n += 2 {
		must(t, r.Append([][]byte{record(n), record(n + 1)}))
	}
	before := r.Size()
	must(t, r.DropBefore(35))
	if first, last := r.Bounds(); first != 35 || last != 40 || r.Size() > before/2 {
		t.Fatalf("it has %d to %d in %d bytes, and had %d", first, last, r.Size(), before)
	}
	must(t, r.Close())
	if r, err = wal.OpenRecords(dir); err != nil {
		t.Fatal(err)
	}
	defer r.Close() //nolint:errcheck // it was read only
	if first, last := r.Bounds(); first > 35 || last != 40 {
		t.Fatalf("after a restart it has %d to %d", first, last)
	}
	for n := uint64(35); n <= 40; n++ {
		if got, err := r.Read(n); err != nil || !bytes.Equal(got, record(n)) {
			t.Fatalf("record %d: %d bytes, %v", n, len(got), err)
		}
	}
}

// BenchmarkRecords compares the append of a record with its second checksum.
func BenchmarkRecords(b *testing.B) {
	for _, size := range []int{256, 32 << 10, 1 << 20} {
		records := [][]byte{noise(0, size)}

		b.Run(fmt.Sprint("hash/", size), func(b *testing.B) {
			for b.Loop() {
				xxh3.Hash(records[0])
			}
		})
		b.Run(fmt.Sprint("append/", size), func(b *testing.B) {
			r, err := wal.OpenRecords(b.TempDir())
			must(b, err)
			for b.Loop() {
				must(b, r.Append(records))
			}
			must(b, r.Close())
		})
	}
}
