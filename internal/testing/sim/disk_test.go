package sim_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/internal/testing/sim"
)

// open opens the log of one process.
func open(t *testing.T, d *sim.Disk) raft.LogStore {
	t.Helper()
	s, err := d.Open()
	must(t, err)
	return s.Log
}

func last(t *testing.T, l raft.LogStore) uint64 {
	t.Helper()
	n, err := l.LastIndex()
	must(t, err)
	return n
}

func TestDiskKeepsWhatItAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := sim.NewDisk()
		l := open(t, d)
		must(t, l.StoreLog(&raft.Log{Index: 1, Term: 1}))
		d.SetLatency(time.Second)
		var wg sync.WaitGroup
		wg.Go(func() { _ = l.StoreLog(&raft.Log{Index: 2, Term: 1}) })
		synctest.Wait()
		d.Crash()
		wg.Wait()
		if n := last(t, open(t, d)); n != 1 {
			t.Errorf("after a crash the log ends at %d: the write under way was not acknowledged, the first one was", n)
		}
	})
}

func TestDiskStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := sim.NewDisk()
		l := open(t, d)
		d.Stall()
		done := make(chan struct{})
		go func() {
			defer close(done)
			_ = l.StoreLog(&raft.Log{Index: 1, Term: 1})
		}()
		synctest.Wait()
		select {
		case <-done:
			t.Error("a write to a stalled disk has returned")
		default:
		}
		d.Resume()
		<-done
		if n := last(t, l); n != 1 {
			t.Errorf("the log ends at %d", n)
		}
	})
}

func TestDiskThatForgets(t *testing.T) {
	d := sim.NewDisk()
	d.Plant(sim.BugLostWrites)
	l := open(t, d)
	must(t, l.StoreLog(&raft.Log{Index: 1, Term: 1}))
	if n := last(t, l); n != 1 {
		t.Errorf("before the crash the log ends at %d", n)
	}
	d.Crash()
	if n := last(t, open(t, d)); n != 0 {
		t.Errorf("after the crash the log ends at %d", n)
	}
}

func TestDiskRevertsToItsImage(t *testing.T) {
	d := sim.NewDisk()
	write := func(n uint64) {
		s, err := d.Open()
		must(t, err)
		must(t, s.Log.StoreLog(&raft.Log{Index: n, Term: n}))
		must(t, s.Stable.SetUint64([]byte("term"), n))

		records, err := d.OpenStore()
		must(t, err)
		must(t, records.Append([][]byte{{byte(n)}}))
	}

	write(1)
	image := d.Image()
	for range 2 { // an image does not change with the disk
		write(2)
		d.Revert(image)

		s, err := d.Open()
		must(t, err)
		term, err := s.Stable.GetUint64([]byte("term"))
		must(t, err)
		records, err := d.OpenStore()
		must(t, err)
		if _, record := records.Bounds(); last(t, s.Log) != 1 || term != 1 || record != 1 {
			t.Fatalf("the disk has entry %d, term %d and record %d, want 1 of each", last(t, s.Log), term, record)
		}
	}
}
