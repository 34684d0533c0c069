package entries_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

// post has the messages that should be on their way, and delivers them as a node does whose calls are lost and delayed.
type post struct {
	*shard
	random *rand.Rand
	// waiting has, by pair, the messages that have not taken effect, in the order in which they must.
	waiting map[[2]string][]expected
	sent    int
	// bookmark is the first position that was announced since the last search; "" for none.
	bookmark entries.Position
	// copies are all batches so far. Any of them may arrive again, or be settled late.
	copies []copyOfBatch
}

type expected struct {
	json string
	due  time.Time
}

type copyOfBatch struct {
	batch   *entries.Batch
	outcome entries.BatchOutcome
}

func (p *post) note(r entries.Result, err error) {
	if err != nil {
		p.t.Fatal(err)
	}
	for _, at := range r.Scheduled {
		if at.Index() == entries.FirstPair.Index() && (p.bookmark == "" || at < p.bookmark) {
			p.bookmark = at
		}
	}
}

func (p *post) send() {
	keys := []string{"a", "a}", strings.Repeat("\xff", durablekeys.MaxKey)}
	from := keys[p.random.IntN(len(keys))]

	var e entries.Effects
	for range []int{1, 1, 1, 3, 70}[p.random.IntN(5)] {
		p.sent++
		m, due := durablekeys.Message{To: keys[p.random.IntN(2)], JSON: fmt.Append(nil, p.sent)}, p.now
		if ahead := time.Duration(p.random.IntN(8)-4) * time.Second; ahead > 0 {
			due = due.Add(ahead)
			m.At = due
		}
		e.Send = append(e.Send, m)

		pair := [2]string{from, m.To}
		p.waiting[pair] = append(p.waiting[pair], expected{string(m.JSON), due})
		slices.SortStableFunc(p.waiting[pair], func(a, b expected) int { return a.due.Compare(b.due) })
	}
	p.mustTake(entries.Turn{Key: from}, e)
	p.note(p.result, nil)
}

// deliver makes one delivery of each due pair that the bookmark leads to.
func (p *post) deliver(hasFaults bool) {
	if p.bookmark == "" {
		return
	}

	var due []entries.Due
	due, p.bookmark = entries.FindDue(p, p.bookmark, p.now, 100)
	for _, d := range due {
		batch, result, err := entries.Collect(p, d.Key, entries.ReceiverID(d.Suffix), p.now)
		p.note(result, err)

		outcome := p.receive(batch, hasFaults)
		p.copies = append(p.copies, copyOfBatch{batch, outcome})
		if hasFaults && p.random.IntN(3) == 0 {
			outcome = entries.BatchOutcome{Failure: &durablekeys.Failure{Error: "no answer", RetryIn: time.Second}}
		}
		p.note(entries.SettleBatch(p, batch, outcome, p.now))
	}
}

func (p *post) receive(b *entries.Batch, hasFaults bool) (o entries.BatchOutcome) {
	entries.Release(p, b.To, b.Release, p.now)
	o.IsReleased = true

	pair := [2]string{b.From, b.To}
	for _, l := range b.Messages {
		turn := entries.Turn{Key: b.To, Cause: l, StartBy: b.StartBy}
		v, err := turn.Begin(p, p.now)
		if err != nil || (hasFaults && p.random.IntN(20) == 0) {
			o.Failure = &durablekeys.Failure{Error: "refused", RetryIn: time.Second}
			return o
		}

		if !v.IsDone {
			if next := p.waiting[pair]; len(next) == 0 || next[0].json != l.JSON || next[0].due.After(p.now) {
				p.t.Fatalf("message %s takes effect at %v; these are waiting: %v", l.JSON, p.now, next)
			}
			p.waiting[pair] = p.waiting[pair][1:]
			p.note(turn.Commit(p, v.Version, &entries.Effects{}, nil, p.now))
		}
		o.Delivered++
	}
	return o
}

// repeat has one of the last batches arrive again, or be settled again.
func (p *post) repeat() {
	if len(p.copies) == 0 {
		return
	}

	c := p.copies[len(p.copies)-1-p.random.IntN(min(len(p.copies), 10))]
	if p.random.IntN(2) == 0 {
		p.receive(c.batch, true)
	} else {
		p.note(entries.SettleBatch(p, c.batch, c.outcome, p.now))
	}
}

// forgetDeletions keeps the scans short.
func (p *post) forgetDeletions() {
	for name, value := range p.entries {
		if value == nil {
			delete(p.entries, name)
		}
	}
}

func TestMessagesAgainstAModel(t *testing.T) {
	pauses := []time.Duration{0, 0, time.Millisecond, time.Second, time.Second, entries.DeliveryWindow, time.Hour}
	for seed := range uint64(10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := &post{shard: newShard(t), random: rand.New(rand.NewPCG(seed, 0)), waiting: map[[2]string][]expected{}}
			steps := []func(){p.send, p.repeat, func() { p.deliver(true) }}
			for range 150 {
				steps[p.random.IntN(len(steps))]()
				p.wait(pauses[p.random.IntN(len(pauses))])
				p.forgetDeletions()
			}

			for range 50 {
				p.deliver(false)
				p.wait(time.Minute)
			}
			for pair, left := range p.waiting {
				if len(left) > 0 {
					t.Errorf("%.10q has lost %v", pair, left)
				}
			}
			if left := p.names(); len(left) > 0 {
				t.Errorf("these entries are left: %.60q", left)
			}
		})
	}
}

// firstBatch returns the delivery of the pair that is due first.
func (s *shard) firstBatch() *entries.Batch {
	s.t.Helper()
	due, _ := entries.FindDue(s, entries.FirstPair, s.now, 1)
	if len(due) == 0 {
		s.t.Fatal("no pair is due")
	}

	b, _, err := entries.Collect(s, due[0].Key, entries.ReceiverID(due[0].Suffix), s.now)
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}

func TestMessagesKeepTheirOrderUnderALeaderWhoseClockIsBehind(t *testing.T) {
	s := newShard(t)
	for _, json := range []string{"1", "2"} {
		s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Send: []durablekeys.Message{{To: "b", JSON: []byte(json)}}})
		s.now = s.now.Add(-time.Second)
	}

	s.wait(time.Minute)
	if b := s.firstBatch(); len(b.Messages) != 2 || b.Messages[0].JSON != "1" {
		t.Errorf("the batch is %+v", b)
	}
}

func TestOnlyProgressEndsAPairsFailures(t *testing.T) {
	s := newShard(t)
	s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Send: slices.Repeat([]durablekeys.Message{{To: "b"}}, 3)})

	for n, step := range []struct {
		outcome entries.BatchOutcome
		want    int
	}{
		{entries.BatchOutcome{Failure: &durablekeys.Failure{Error: "x"}}, 1},
		{entries.BatchOutcome{Failure: &durablekeys.Failure{Error: "x"}}, 2},
		{entries.BatchOutcome{IsReleased: true}, 2}, // the receiver was busy
		{entries.BatchOutcome{Delivered: 1, Failure: &durablekeys.Failure{Error: "x"}}, 1},
		{entries.BatchOutcome{Delivered: 1}, 0},
	} {
		if _, err := entries.SettleBatch(s, s.firstBatch(), step.outcome, s.now); err != nil {
			t.Fatal(err)
		}
		if got := s.firstBatch().Failures; got != step.want {
			t.Errorf("step %d: %d failures, want %d", n, got, step.want)
		}
	}
}
