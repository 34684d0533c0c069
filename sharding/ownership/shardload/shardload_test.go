package shardload_test

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

func rooms() *fsm.Keyspace { return &fsm.Keyspace{Name: "rooms", Shards: 4, Generation: 7} }

func TestACounterReportsOnlyTheTimeAskedFor(t *testing.T) {
	const began = 3 * time.Hour
	c := shardload.NewCounter(rooms(), began)
	for second := range 120 {
		shard := second / 100 // 0 for 100 seconds, then 1
		c.Add(shard, began+time.Duration(second)*time.Second)
	}

	for _, test := range []struct {
		over, at, span time.Duration
		want           map[int]uint64
	}{
		{10 * time.Second, 120 * time.Second, 10 * time.Second, map[int]uint64{1: 10}},
		{time.Hour, 120 * time.Second, time.Minute, map[int]uint64{0: 40, 1: 20}},
		{10 * time.Second, 127 * time.Second, 12 * time.Second, map[int]uint64{1: 5}},
		{time.Minute, time.Hour, time.Minute, map[int]uint64{}},
	} {
		r := c.Report(test.over, began+test.at)
		if r.Span != test.span || !maps.Equal(r.Requests, test.want) {
			t.Errorf("%s at %s: got %v in %s, want %v in %s", test.over, test.at, r.Requests, r.Span, test.want, test.span)
		}
	}
}

func TestNoRequestIsLostWhenAStepEnds(t *testing.T) {
	c := shardload.NewCounter(rooms(), 0)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for n := range 40_000 {
				c.Add(2, time.Duration(n)*time.Millisecond)
			}
		})
	}
	wg.Wait()

	if r := c.Report(time.Minute, 40*time.Second); r.Requests[2] != 160_000 || r.Span != 40*time.Second {
		t.Errorf("got %v in %s", r.Requests, r.Span)
	}
}

func TestSum(t *testing.T) {
	k := rooms()
	resharded := shardload.LayoutOf(k)
	resharded.Generation++

	l := shardload.Sum(k, map[string]shardload.Report{
		"n1": {Layout: shardload.LayoutOf(k), Span: time.Minute, Requests: map[int]uint64{0: 60, 3: 120, 99: 1000}},
		"n2": {Layout: shardload.LayoutOf(k), Span: 10 * time.Second, Requests: map[int]uint64{3: 10}},
		"n3": {Layout: resharded, Span: time.Second, Requests: map[int]uint64{1: 500}},
		"n4": {},
	})
	if !maps.Equal(l.Rates, map[int]float64{0: 1, 3: 3}) || l.Span != 10*time.Second || !slices.Equal(l.Silent, []string{"n3", "n4"}) {
		t.Errorf("got %+v", l)
	}
	if shard, share := l.Hottest(); shard != 3 || share != 0.75 {
		t.Errorf("the hottest shard is %d with %v", shard, share)
	}
	if _, share := (shardload.Load{}).Hottest(); share != 0 {
		t.Errorf("without requests, the share is %v", share)
	}
}
