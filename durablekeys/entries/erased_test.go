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

// erasedKey is the lowest number in its slot, so the slot's own entries have the same hash tag.
const erasedKey = "42"

var paymentReceipt = entries.Receipt{Name: entries.ClientReceipt + "pay", Fingerprint: "f", Keep: time.Hour}

// deliverOnce runs the due messages of a key to one receiver, and returns their JSON. Unless it settles them, the sender keeps them.
func (s *shard) deliverOnce(from, to string, settles bool) (delivered []string) {
	s.t.Helper()
	due, _ := entries.FindDue(s, entries.FirstPair, s.now, 100)
	for _, d := range due {
		if d.Key != from || d.To != to {
			continue
		}

		batch, _, err := entries.Collect(s, from, entries.ReceiverID(d.Suffix), s.now)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, m := range batch.Messages {
			s.mustTake(entries.Turn{Key: to, Cause: m}, entries.Effects{})
			delivered = append(delivered, m.JSON)
		}
		if !settles {
			continue
		}

		entries.Release(s, to, batch.Release, s.now)
		if _, err := entries.SettleBatch(s, batch, entries.BatchOutcome{IsReleased: true, Delivered: len(batch.Messages)}, s.now); err != nil {
			s.t.Fatal(err)
		}
	}
	return delivered
}

func (s *shard) send(from, to, json string, delay time.Duration) {
	s.t.Helper()
	s.mustTake(entries.Turn{Key: from}, entries.Effects{Send: []durablekeys.Message{{To: to, JSON: []byte(json), Delay: delay}}})
}

// shardWithEveryKind gives erasedKey entries of many kinds. All that an erasure must remove has the word "secret".
func shardWithEveryKind(t *testing.T) *shard {
	s := newShard(t)
	s.mustTake(entries.Turn{Key: erasedKey}, sets("1", "earlier"))
	s.mustRepair(durablekeys.Repair{Key: erasedKey, Action: durablekeys.Delete})
	s.sweep(erasedKey, 1<<40)

	e := effectsOf(t, `{"values": {"secret-name": "secret"}, "index": {"a": [{"at": ["secret"]}, {"at": ["secret%0300d"], "body": "secret"}]}}`, 0)
	e.Alarm = &durablekeys.AlarmChange{At: s.now.Add(time.Hour)}
	e.Tasks = []durablekeys.Task{{Name: "secret", JSON: []byte(`"secret"`), Timeout: time.Minute, Attempts: 1}}
	if _, err := s.take(entries.Turn{Key: erasedKey, Cause: &paymentReceipt, Process: &entries.Process{}}, e, "HTTP/1.1 201 Created\r\n\r\nsecret"); err != nil {
		t.Fatal(err)
	}
	s.mustTake(entries.Turn{Key: erasedKey, Opens: "listener"}, entries.Effects{Accepts: true, Attachment: []byte(`"secret"`)})
	s.mustRepair(durablekeys.Repair{Key: erasedKey, Action: durablekeys.Stage, Values: sets(`"secret"`, "staged").Values})

	for _, settles := range []bool{true, false} {
		s.send(erasedKey, erasedKey, `"secret"`, 0)
		s.deliverOnce(erasedKey, erasedKey, settles)
	}
	s.send(erasedKey, erasedKey, `"secret"`, time.Hour)
	s.send(erasedKey, "ben", "100", 0)

	s.mustTake(entries.Turn{Key: "ben"}, sets("7", "balance"))
	s.send("ben", erasedKey, "5", 0)
	s.deliverOnce("ben", erasedKey, false)

	s.mustRepair(durablekeys.Repair{Key: erasedKey, Action: durablekeys.Pause})
	return s
}

// restoredWithout returns a copy of the shard whose entries have passed a filter in a random order.
func (s *shard) restoredWithout(erased string, seed uint64) (*shard, *entries.ErasureFilter) {
	filter := &entries.ErasureFilter{IsErased: func(group, key string) bool { return group == "" && key == erased }}
	restored := newShard(s.t)
	put := func(e entries.SavedEntry) {
		restored.Put(e.Name, e.Value)
		if e.Expires != 0 {
			restored.expiries[e.Name] = e.Expires
		}
	}

	names := s.names()
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(names), func(a, b int) { names[a], names[b] = names[b], names[a] })
	for _, name := range names {
		if e, isKept := filter.Pass(entries.SavedEntry{Name: name, Value: *s.entries[name], Expires: s.expiries[name]}); isKept {
			put(e)
		}
	}
	for _, e := range filter.Flush() {
		put(e)
	}
	return restored, filter
}

// kindsOf returns the first letters of the entries with a hash tag.
func (s *shard) kindsOf(tag string) (kinds string) {
	for _, name := range s.names() {
		if strings.Contains(name, "{"+tag+"}") {
			kinds += name[:1]
		}
	}
	return kinds
}

func TestARestoreDropsWhatAnErasedKeyHad(t *testing.T) {
	saved := shardWithEveryKind(t)
	if kinds := string(slices.Compact([]byte(saved.kindsOf(erasedKey)))); kinds != "adefghijklmnopqrtuvwxz" {
		t.Fatalf("the saved key has the kinds %s", kinds)
	}

	for seed := range uint64(20) {
		s, filter := saved.restoredWithout(erasedKey, seed)
		if got := fmt.Sprint(filter.Keys, filter.Messages, filter.Awaited); got != "1 1 1" {
			t.Errorf("the keys, messages and awaited pairs are %s", got)
		}

		for _, name := range saved.names() {
			value, _ := s.Get(name)
			if strings.Contains(value, "secret") || (s.entries[name] != nil && strings.Contains(name, "secret")) {
				t.Errorf("the entry %q has %q", name, value)
			}
			isOthers := !strings.Contains(name, "{"+erasedKey+"}") || name[0] == 'f'
			if isOthers && (s.entries[name] == nil || value != *saved.entries[name]) {
				t.Errorf("the entry %q has changed", name)
			}
		}

		response, err := s.take(entries.Turn{Key: erasedKey, Cause: &paymentReceipt}, sets("1", "again"), "it has run again")
		if response != "HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n" {
			t.Errorf("a repeat gets %q (%v)", response, err)
		}
	}
}

func TestAnErasedKeysTransfersEndAsUsual(t *testing.T) {
	saved := shardWithEveryKind(t)
	for seed := range uint64(20) {
		s, _ := saved.restoredWithout(erasedKey, seed)
		if _, err := s.repair(durablekeys.Repair{Key: erasedKey, Action: durablekeys.Delete}); err == nil {
			t.Error("the outbox does not count the transfer")
		}
		if received := strings.Count(s.kindsOf(erasedKey), "i"); received != 1 {
			t.Errorf("the key has %d receipts of messages, want that of ben's", received)
		}

		var delivered []string
		for range 2 { // the second round releases the receipts
			s.wait(2 * time.Hour)
			for _, pair := range [][2]string{{erasedKey, erasedKey}, {erasedKey, "ben"}, {"ben", erasedKey}} {
				delivered = append(delivered, s.deliverOnce(pair[0], pair[1], true)...)
			}
		}
		s.wait(2 * time.Hour)

		if kinds := s.kindsOf(erasedKey); !slices.Equal(delivered, []string{"100", "5"}) || kinds != "fh" {
			t.Errorf("the messages were %q, and the kinds %s are left", delivered, kinds)
		}
	}
}

func TestAnErasureFilterKeepsTheEntriesOfSlots(t *testing.T) {
	filter := &entries.ErasureFilter{IsErased: func(_, key string) bool { return key == erasedKey }}
	for kind, wantKept := range map[string]bool{"f": true, "y": true, "z": false} {
		if _, isKept := filter.Pass(entries.SavedEntry{Name: kind + "{" + erasedKey + "}", Value: "7"}); isKept != wantKept {
			t.Errorf("the kind %s is kept: %t", kind, isKept)
		}
	}
}
