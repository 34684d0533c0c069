package proxy_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func TestCommitsAreBounded(t *testing.T) {
	var crawl []time.Duration // 100 a second, for a minute
	for k := range 6000 {
		crawl = append(crawl, time.Duration(k)*10*time.Millisecond)
	}

	const bound = 200 + 11*60
	for _, tt := range []struct {
		needsQuorum, hasQuorum bool
		want                   int
	}{{false, true, bound}, {false, false, bound}, {true, true, bound}, {true, false, len(crawl)}} {
		if got := proxy.CommitsAmong(crawl, tt.needsQuorum, tt.hasQuorum); got > tt.want || got < tt.want-5 {
			t.Errorf("%+v: the cluster was asked %d times", tt, got)
		}
	}
}

func TestSessionIsCommittedWhenItsCookieReturns(t *testing.T) {
	const ttl = time.Hour
	f := newStickyFleet(t, fsm.Stickiness{Strategy: fsm.StickyTable, TTL: fsm.Duration(ttl)})
	f.p.UseUpCommits()

	for range 10 {
		index := f.State().Index()
		instance, first := f.first()
		opened := ticket(t, first)
		if f.State().Index() != index || time.Until(time.Unix(int64(opened.Expires), 0)) < ttl/2 {
			t.Fatalf("%d writes for a new session, whose cookie is %+v", f.State().Index()-index, opened)
		}

		f.stays(f.served(first, 200, instance).Value, instance)
		f.served(first, 200, instance) // as a client does that never updates its cookie
		row, _ := f.State().Session("web", opened.Session)
		if row.Instance != instance || f.State().Index() != index+1 {
			t.Fatalf("after %d writes the session of %s is %+v", f.State().Index()-index, instance, row)
		}
	}
}

func TestCookieOfAnEndedInstanceIsReplayedWithoutWrites(t *testing.T) {
	f := newStickyFleet(t, sticky)
	instance, old := f.first()
	f.Report(instance, fsm.Failed, "")
	f.sync()
	moved, _ := f.visit(old)

	index := f.State().Index()
	f.served(old, 200, moved.body)
	if moved.body == instance || f.State().Index() != index {
		t.Errorf("it has moved from %s to %s, and then caused %d writes", instance, moved.body, f.State().Index()-index)
	}
}
