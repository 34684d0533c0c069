package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// openBolt opens a Raft store as a node does, but for the syncs.
func openBolt(path string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{
		Path: path, NoSync: true, MsgpackUseNewTimeFormat: true,
		BoltOptions: &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
	})
}

// boltStore writes a store with small and large entries, of which some were
// deleted, and returns its file.
func boltStore(t *testing.T) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "raft.db")
	s, err := openBolt(path)
	must(t, err)
	err = errors.Join(s.SetUint64([]byte("CurrentTerm"), 3), s.SetUint64([]byte("LastVoteTerm"), 3), s.Set([]byte("LastVoteCand"), []byte("@n1")))
	for i := range uint64(300) {
		size := 200
		if i%50 == 0 {
			size = 20_000
		}
		err = errors.Join(err, s.StoreLog(&raft.Log{Index: i + 1, Term: 3, Data: bytes.Repeat([]byte{byte(i)}, size)}))
	}
	must(t, errors.Join(err, s.DeleteRange(1, 120), s.Close()))
	b, err := os.ReadFile(path)
	must(t, err)
	return b
}

// readsAll opens a store, reads what it has to have, and writes to it.
func readsAll(path string) (err error) {
	s, err := openBolt(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	first, _ := s.FirstIndex()
	last, _ := s.LastIndex()
	for i := first; i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); errors.Is(err, raft.ErrLogNotFound) {
			return err // a damaged value is for who reads it
		}
	}
	if first != 121 || last != 300 {
		return fmt.Errorf("it has the entries from %d to %d", first, last)
	}
	for _, key := range []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		if _, err := s.Get([]byte(key)); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	for i := last + 1; i < last+20; i++ {
		if err := s.StoreLog(&raft.Log{Index: i, Term: 3, Data: make([]byte, 3000)}); err != nil {
			return err
		}
	}
	return s.DeleteRange(first, first+50)
}

// TestDamagedPagesAreFound zeroes pages of a store, and flips bits in them.
// Either that is found, or bbolt works with the file as before. A panic of
// bbolt's own goroutines would end the test.
func TestDamagedPagesAreFound(t *testing.T) {
	tier.Require(t, tier.CI)
	sound := boltStore(t)
	page := os.Getpagesize()
	path := filepath.Join(t.TempDir(), "raft.db")
	r := rand.New(rand.NewPCG(1, 2))
	found, harmless := 0, 0
	try := func(what string, change func(b []byte)) {
		b := bytes.Clone(sound)
		change(b)
		must(t, os.WriteFile(path, b, 0o600))
		if err := cluster.CheckBolt(path); err != nil {
			found++
			return
		}
		defer func() {
			if p := recover(); p != nil {
				t.Errorf("%s is not found, and bbolt panics: %v", what, p)
			}
		}()
		switch err := readsAll(path); {
		case errors.Is(err, raft.ErrLogNotFound): // the node looks for holes next
			found++
		case err != nil:
			t.Errorf("%s is not found: %v", what, err)
		default:
			harmless++
		}
	}
	try("nothing", func([]byte) {})
	if harmless != 1 {
		t.Fatalf("a sound file is refused: %v", cluster.CheckBolt(path))
	}
	for at := 0; at < len(sound); at += page * form(3, 1) {
		try(fmt.Sprintf("page %d of zeros", at/page), func(b []byte) { clear(b[at : at+page]) })
		for k := range 3 { // the header and the first elements, and anywhere
			bit := r.IntN(8 * []int{16, 128, page}[k%3])
			try(fmt.Sprintf("bit %d of page %d", bit, at/page), func(b []byte) { b[at+bit/8] ^= 1 << (bit % 8) })
		}
	}
	t.Logf("%d of %d damages were found, the others do no harm", found, found+harmless)
	for _, size := range []int{1, page, len(sound) / 2} {
		try(fmt.Sprintf("%d bytes", size), func([]byte) {})
		must(t, os.Truncate(path, int64(size)))
		if err := cluster.CheckBolt(path); err == nil {
			t.Errorf("a file that is cut to %d bytes is not found", size)
		}
	}
}
