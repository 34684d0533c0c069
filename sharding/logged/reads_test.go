package logged_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/sharding/logged"
)

const text = "value"

// uniformLog has the same value in each record from first on.
type uniformLog struct {
	first uint64
	reads atomic.Int64
	// hang, if it is set, keeps all reads until it is closed.
	hang chan struct{}
}

func (l *uniformLog) ReadAt(record uint64, _ int, b []byte) error {
	l.reads.Add(1)
	if l.hang != nil {
		<-l.hang
	}
	if record < l.first {
		return errors.New("there is no such record")
	}
	copy(b, text)
	return nil
}

func (*uniformLog) ReadCached(uint64, int, []byte) bool { return false }

func (l *uniformLog) First() uint64 { return l.first }

func alone(context.Context, logged.Shard, logged.Item) ([]byte, bool) { return nil, false }

func itemAt(record uint64) logged.Item {
	return logged.Item{Key: "key", Value: logged.InLog(logged.SpotOf(text, record, 0))}
}

func loadOne(t *testing.T, r *logged.Reader, record uint64) error {
	return r.Load(t.Context(), logged.Shard{}, []logged.Item{itemAt(record)})
}

func TestValueThatTheCleanerHasMovedIsReadInALaterRun(t *testing.T) {
	reader := logged.NewReader(&uniformLog{first: 2}, alone)
	reads := reader.Begin(logged.Shard{})

	for _, record := range []uint64{1, 2} {
		if _, isRead := reads.Text(new(itemAt(record))); isRead || reads.IsComplete() {
			t.Fatalf("record %d was read without a load", record)
		}
		if err := reads.Load(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	if got, _ := reads.Text(new(itemAt(2))); got != text || !reads.IsComplete() || reader.Damage.Newest() != 0 {
		t.Errorf("the last run has got %q, and the newest bad record is %d", got, reader.Damage.Newest())
	}
}

func TestWorkEndsIfItsValuesKeepChanging(t *testing.T) {
	reads := logged.NewReader(&uniformLog{}, alone).Begin(logged.Shard{})
	for record := range uint64(1000) {
		reads.Text(new(itemAt(record + 1)))
		if reads.Load(t.Context()) != nil {
			return
		}
	}
	t.Error("it has run 1000 times")
}

// The next opening of the log may have other bytes in a record of that number.
func TestClosedReaderReadsNothing(t *testing.T) {
	reader := logged.NewReader(&uniformLog{}, alone)
	reader.Close()
	if err := loadOne(t, reader, 1); err == nil || logged.IsLost(err) {
		t.Errorf("the load has ended with %v", err)
	}
}

func TestHangingValueTakesOneRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &uniformLog{hang: make(chan struct{})}
		defer close(log.hang)

		reader := logged.NewReader(log, alone)
		for range 100 {
			if err := loadOne(t, reader, 1); err == nil || logged.IsLost(err) {
				t.Fatalf("the load has ended with %v", err)
			}
		}
		if reads := log.reads.Load(); reads != 1 {
			t.Errorf("%d reads wait for the disk", reads)
		}
	})
}
