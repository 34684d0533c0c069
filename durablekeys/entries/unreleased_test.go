package entries_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

// releaseAll does what a repairer does after a discard, and returns the IDs that it has released.
func (s *shard) releaseAll(key string) (ids []entries.MessageID) {
	s.t.Helper()
	for page := (entries.ReleasePage{}); !page.IsLast || len(page.Pairs) > 0; {
		response, err := s.step(key, entries.Request{Op: entries.SettleReleases, Released: page})
		if err != nil || !s.result.IsUpkeep {
			s.t.Fatalf("the step is refused by a full store, or has failed: %v", err)
		}

		page, _ = entries.DecodeReleasePage(response)
		for _, r := range page.Pairs {
			entries.Release(s, r.To, r.IDs, s.now)
			ids = append(ids, r.IDs...)
		}
	}
	return ids
}

func TestTheReleasesOfManyPairsComeInPages(t *testing.T) {
	s := newShard(t)
	var messages []durablekeys.Message
	for n := range 200 {
		messages = append(messages, durablekeys.Message{To: fmt.Sprint(n), JSON: []byte("1")})
	}
	s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Send: messages})

	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages})
	if first, second := len(s.releaseAll("a")), len(s.releaseAll("a")); first != 200 || second != 0 {
		t.Errorf("%d and then %d messages were released", first, second)
	}
}

func TestADiscardReleasesAMessageThatLaterOnesHavePassed(t *testing.T) {
	for _, isNamed := range []bool{false, true} {
		s := newShard(t)
		s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Send: []durablekeys.Message{{To: "b", JSON: []byte("1"), Delay: 10 * time.Second}}})
		s.wait(11 * time.Second)
		underWay := s.firstBatch().Messages[0].ID

		// The next leader's clock is behind.
		s.now = s.now.Add(-5 * time.Second)
		s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Send: slices.Repeat([]durablekeys.Message{{To: "b", JSON: []byte("2")}}, 500)})

		discard := durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages}
		if isNamed {
			discard.Message = string(underWay)
		}
		s.mustRepair(discard)
		if released := s.releaseAll("a"); !slices.Contains(released, underWay) || len(released) > 65 {
			t.Errorf("named: %t; the message is not among the %d released ones, or those are too many", isNamed, len(released))
		}
	}
}
