package wal_test

import (
	"bytes"
	"testing"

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
