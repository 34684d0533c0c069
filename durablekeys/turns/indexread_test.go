package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// listed is the result of a read of an index.
type listed struct {
	Entries []struct {
		Key      string
		At, Body json.RawMessage
	}
	More   bool
	Cursor string
}

func (l listed) keys() (keys []string) {
	for _, e := range l.Entries {
		keys = append(keys, e.Key)
	}
	return keys
}

// reading returns the body of a request whose turn responds with the result of a read.
func reading(members string) string { return `{"read": {` + members + `}}` }

// list has a turn read a page of an index.
func (w *world) list(members string) (page listed) {
	w.t.Helper()
	got := w.post("reader", reading(members))
	if err := json.Unmarshal([]byte(strings.TrimPrefix(got, "200 ")), &page); err != nil || page.More != (page.Cursor != "") {
		w.t.Fatalf("the read {%s} has got %.200q", members, got)
	}
	return page
}

// listAll follows the cursors, and returns the keys of all pages.
func (w *world) listAll(members string, limit int) (keys []string) {
	w.t.Helper()
	cursor := ""
	for range 1000 {
		page := w.list(fmt.Sprintf(`%s, "limit": %d, "after": %q`, members, limit, cursor))
		keys = append(keys, page.keys()...)
		if !page.More {
			return keys
		}
		if len(page.Entries) != limit {
			w.t.Fatalf("a page of {%s} has %d entries, want %d", members, len(page.Entries), limit)
		}
		cursor = page.Cursor
	}
	w.t.Fatalf("the pages of {%s} do not end", members)
	return nil
}

// store writes entries of the index "i" without a turn, and so without its limits.
func (w *world) store(key, body string, ats ...string) {
	w.t.Helper()
	step := &turns.Step{Group: group, Key: key, Run: func(shard entries.Shard, _ time.Time) (entries.Result, error) {
		for _, list := range ats {
			at, err := entries.EncodeAt([]byte(list))
			if err != nil {
				return entries.Result{}, err
			}
			shard.Put(entries.IndexEntryName("i", at, key), body)
		}
		return entries.Result{}, nil
	}}

	pending, err := w.Nodes()[w.leader(key)].Store.Turns().Apply(context.Background(), step)
	if err == nil {
		err = pending.Wait(context.Background())
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func TestIndexIsReadByPrefixOrRangeInEitherDirection(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for key, at := range map[string]string{
			"a": `["ann", -3]`, "b": `["ann", 2]`, "c": `["ann", 9.5]`, "d": `["ann", 10]`, "e": `["ann", 10, "x"]`, "f": `["ann", 100]`, "g": `["anna", 1]`,
		} {
			w.store(key, "", at)
		}

		for members, want := range map[string]string{
			`"prefix": []`:                              "a b c d e f g",
			`"prefix": ["ann"]`:                         "a b c d e f",
			`"prefix": ["an"]`:                          "",
			`"prefix": ["ann", 1e1]`:                    "d e",
			`"from": ["ann", 10]`:                       "d e f g",
			`"before": ["ann", 10]`:                     "a b c",
			`"prefix": ["ann"], "from": ["ann", 10]`:    "d e f",
			`"from": ["ann", 0], "before": ["ann", 99]`: "b c d e",
			`"from": ["ann", 99], "before": ["ann", 0]`: "",
			`"prefix": "", "from": [], "sum": ""`:       "a b c d e f g",
		} {
			members = `"index": "i", ` + members
			keys := strings.Fields(want)
			w.want(w.post("reader", reading(members+`, "count": true`)), fmt.Sprintf(`200 {"count":%d}`, len(keys)))
			for _, reverse := range []string{"false", "true"} {
				if got := w.listAll(members+`, "reverse": `+reverse, 2); !slices.Equal(got, keys) {
					t.Errorf("{%s}, reverse %s: got %q, want %q", members, reverse, got, keys)
				}
				slices.Reverse(keys)
			}
		}

		w.store("h", `{"n":1}`, `["bob"]`)
		w.want(w.post("reader", reading(`"index": "i", "from": ["anna"]`)),
			`200 {"entries":[{"key":"g","at":["anna",1],"body":null},{"key":"h","at":["bob"],"body":{"n":1}}],"more":false,"cursor":null}`)
		w.want(w.post("reader", reading(`"index": "other"`)), `200 {"entries":[],"more":false,"cursor":null}`)
	})
}

// Some keys have most of the entries, so their shards must be read again with a larger share.
func TestPagesOfAnIndexAgreeWithASortedList(t *testing.T) {
	for seed := range uint64(tier.Seeds(1, 3, 30)) {
		withWorld(t, func(t *testing.T, w *world) {
			w.splitData(32)
			r := rand.New(rand.NewPCG(seed, 139))
			var want []string
			for len(want) < 400 {
				key := fmt.Sprint("key", r.IntN(60))
				var ats []string
				for range 1 + r.IntN(2)*r.IntN(2)*r.IntN(60) {
					ats, want = append(ats, fmt.Sprintf("[%d]", len(want))), append(want, key)
				}
				w.store(key, "", ats...)
			}

			for _, limit := range []int{7, 50, len(want), 1000} {
				if got := w.listAll(`"index": "i"`, limit); !slices.Equal(got, want) {
					t.Fatalf("seed %d, limit %d: got %q, want %q", seed, limit, got, want)
				}
				got := w.listAll(`"index": "i", "reverse": true`, limit)
				if slices.Reverse(got); !slices.Equal(got, want) {
					t.Fatalf("seed %d, limit %d, reverse: got %q, want %q", seed, limit, got, want)
				}
			}
			if page := w.list(`"index": "i"`); len(page.Entries) != durablekeys.DefaultIndexPage {
				t.Errorf("a page without a limit has %d entries", len(page.Entries))
			}
		})
	}
}

func (w *world) splitData(shards int) {
	w.t.Helper()
	if _, err := w.Nodes()["n1"].Store.Split(w.t.Context(), data, shards); err != nil {
		w.t.Fatal(err)
	}
	pass(10 * time.Second)
}

// declaring returns the body of a request whose turn gives its key entries in the index "i".
func declaring(entries string) string { return `{"index": {"i": ` + entries + `}}` }

func (w *world) declare(key, entries string) {
	w.t.Helper()
	if got := w.post(key, declaring(entries)); !strings.HasPrefix(got, "200 ") {
		w.t.Fatalf("declaring %s for %s has got %q", entries, key, got)
	}
}

// readAt reads the index "i" at a node, without a turn.
func (w *world) readAt(node string, q durablekeys.IndexQuery) (durablekeys.IndexPage, error) {
	q.Index = "i"
	return w.Nodes()[node].Store.DurableKeys().ReadIndex(w.t.Context(), group, q)
}

// failureOf returns the error of a turn that reads.
func (w *world) failureOf(key, members string) error {
	head := "POST /" + key + " HTTP/1.1\r\nContent-Type: application/json\r\n\r\n"
	_, err := w.nodes[w.leader(key)].client.TakeTurn(w.t.Context(), group, key, []byte(head), []byte(reading(members)), nil)
	return err
}

func (w *world) wantFailure(err error, kind fsm.Kind, text string) {
	w.t.Helper()
	if err == nil || fsm.KindOf(err) != kind || !strings.Contains(err.Error(), text) {
		w.t.Fatalf("got %v of the kind %q, want %q of the kind %q", err, fsm.KindOf(err), text, kind)
	}
}

func TestListHasEveryTurnThatHasResponded(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for n, key := range numbers(20) {
			w.declare(key, fmt.Sprintf(`{"at": [%d]}`, n))
			if got := w.list(`"index": "i"`).keys(); !slices.Equal(got, numbers(n+1)) {
				t.Fatalf("after the turn of %s, the list is %q", key, got)
			}
		}

		w.declare("7", "null")
		w.post("8", `{"values": {"requests": null, "alarms": null, "messages": null}, "status": 500, "index": {"i": null}}`)
		if got := w.list(`"index": "i", "from": [6], "limit": 2`).keys(); !slices.Equal(got, []string{"6", "8"}) {
			t.Errorf("after a removal and a failed one, the list is %q", got)
		}
	})
}

func TestListWaitsForTheCommitOfWhatItHasSeen(t *testing.T) {
	queries := map[string]durablekeys.IndexQuery{"page": {}, "reverse": {IsReverse: true}, "count": {IsCount: true}, "sum": {IsCount: true, Sum: "n"}}
	for change, count := range map[string]int{`[{"at": [1]}, {"at": [2]}]`: 2, "null": 0} {
		for name, q := range queries {
			withWorld(t, func(t *testing.T, w *world) {
				w.declare("a", `{"at": [1]}`)
				w.delayCalls(w.leader("a"), 200*time.Millisecond)
				written := w.begin("POST", "a", declaring(change))
				pass(10 * time.Millisecond)

				counted := make(chan int, 1)
				go func() {
					page, err := w.readAt(w.follower("a"), q)
					if err != nil {
						t.Error(err)
					}
					counted <- page.Count + len(page.Entries)
				}()
				if _, err := w.readAt(w.follower("a"), durablekeys.IndexQuery{From: []byte("[3]")}); err != nil || len(written) > 0 {
					t.Errorf("a list of another range has waited for the commit, or failed: %v", err)
				}

				pass(100 * time.Millisecond)
				synctest.Wait()
				if len(counted) > 0 {
					t.Errorf("the %s has not waited for the commit of %s", name, change)
				}
				if got := <-counted; got != count {
					t.Errorf("the %s has %d entries after %s", name, got, change)
				}
				<-written
			})
		}
	}
}

func TestDeposedLeaderGivesNoList(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Reshard(data, fsm.Layout{Shards: 1})
		w.declare("a", `{"at": [1]}`)
		old := w.leader("a")
		w.Nodes()[old].Cut.Store(w.State())
		row, _ := w.State().Nodes.Get(old)
		w.Must(fsm.NodeDown{Node: old, Incarnation: row.Incarnation, Term: fsmtest.Term})
		w.Until("another node leads", func() bool { return w.leader("a") != old && w.leader("a") != "" })
		w.want(w.ask(w.leader("a"), "POST", "b", declaring(`{"at": [2]}`)), "200 1")

		page, err := w.readAt(old, durablekeys.IndexQuery{})
		if fsm.KindOf(err) != fsm.Unavailable {
			t.Errorf("the old leader lists %d entries, with the error %v", len(page.Entries), err)
		}
	})
}

// The only replica that has returned may lack writes which the others have.
func TestUncheckedLeaderGivesNoList(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.Reshard(data, fsm.Layout{Shards: 1})
		w.declare("a", `{"at": [1]}`)
		w.declare("b", `{"at": [2]}`)
		pass(time.Minute)

		first := w.leader("a")
		for _, n := range w.nodes {
			n.stop()
		}
		disks := w.CutPower()
		w.start(first, disks[first])
		pass(5 * time.Minute)

		_, err := w.readAt(first, durablekeys.IndexQuery{})
		w.wantFailure(err, fsm.Unavailable, "cannot be read in full")
	})
}

// Each shard has more than a page of entries, of which the page takes one or two.
func TestShardsCopyLittleMoreThanThePage(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		const shards, limit = 64, 100
		w.splitData(shards)
		var ats []string
		for n := range 2 * limit {
			ats = append(ats, fmt.Sprintf("[%d]", n))
		}
		for _, key := range numbers(2 * shards) {
			w.store(key, "", ats...)
		}

		allocations := testing.AllocsPerRun(5, func() {
			if page, err := w.readAt("n1", durablekeys.IndexQuery{Limit: limit}); err != nil || len(page.Entries) != limit {
				t.Errorf("got %d entries and %v", len(page.Entries), err)
			}
		})
		if allocations > shards*limit*3/4 {
			t.Errorf("a page has taken %.0f allocations, and each copy of an entry takes two", allocations)
		}
	})
}

func TestListFailsWhileAShardCannotBeRead(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.Replicas, k.MinInSync = 1, 1 })
		w.Until("each shard has one replica", func() bool {
			return !slices.ContainsFunc(w.State().ReplicasOf(data), func(r fsm.Replicas) bool { return len(r.InSync) != 1 })
		})
		for n, key := range numbers(20) {
			w.declare(key, fmt.Sprintf(`{"at": [%d]}`, n))
		}

		lost := w.follower("reader")
		w.nodes[lost].stop()
		disk := w.Kill(lost)
		for _, members := range []string{`"index": "i"`, `"index": "i", "count": true`, `"index": "i", "prefix": ["nobody"]`} {
			w.wantFailure(w.failureOf("reader", members), fsm.Unavailable, "index i cannot be read")
		}
		_, err := w.readAt(w.leader("reader"), durablekeys.IndexQuery{})
		w.wantFailure(err, fsm.Unavailable, "has no reachable leader")

		w.start(lost, disk)
		if got := w.listAll(`"index": "i"`, 7); !slices.Equal(got, numbers(20)) {
			t.Errorf("after the node's return, the list is %q", got)
		}
	})
}

func TestListOutlastsItsLeadersAndAReshard(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for n, key := range numbers(20) {
			w.declare(key, fmt.Sprintf(`{"at": [%d]}`, n))
		}

		var keys []string
		cursor := ""
		for _, between := range []func(){
			func() { w.declare("4", "null") }, // the cursor's own entry
			func() { w.Reshard(data, fsm.Layout{Shards: 7}) },
			func() { w.kill(w.follower("reader")) },
			func() {},
		} {
			page := w.list(fmt.Sprintf(`"index": "i", "limit": 5, "after": %q`, cursor))
			keys, cursor = append(keys, page.keys()...), page.Cursor
			between()
		}
		if !slices.Equal(keys, numbers(20)) || cursor != "" {
			t.Errorf("the pages have %q, and end with the cursor %q", keys, cursor)
		}
	})
}

func TestEntryThatMovesBetweenPagesAppearsTwiceOrNever(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for n, key := range []string{"a", "b", "c", "d"} {
			w.declare(key, fmt.Sprintf(`{"at": [%d]}`, n))
		}

		first := w.list(`"index": "i", "limit": 2`)
		w.declare("a", `{"at": [9]}`)
		w.declare("d", `{"at": [-1]}`)
		rest := w.list(fmt.Sprintf(`"index": "i", "after": %q`, first.Cursor))
		w.want(fmt.Sprint(first.keys(), rest.keys()), "[a b] [c a]")
	})
}

func TestCursorCannotLeaveItsRange(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for _, user := range []string{"ann", "ben", "cleo"} {
			w.store(user, "", `["`+user+`", 1]`, `["`+user+`", 2]`)
		}
		low, high := w.list(`"index": "i", "limit": 1`).Cursor, w.list(`"index": "i", "limit": 1, "reverse": true`).Cursor

		for members, want := range map[string]string{
			`"after": "` + low + `"`: "[ben ben]", `"after": "` + high + `"`: "[]",
			`"reverse": true, "after": "` + low + `"`: "[]", `"reverse": true, "after": "` + high + `"`: "[ben ben]",
		} {
			w.want(fmt.Sprint(w.list(`"index": "i", "prefix": ["ben"], `+members).keys()), want)
		}
		for _, garbage := range []string{"undefined", "null", "!", low[:len(low)-2]} {
			w.wantFailure(w.failureOf("reader", `"index": "i", "after": "`+garbage+`"`), fsm.Invalid, "the cursor is not valid")
		}
	})
}

func TestPageOfLargeEntriesEndsEarlyWithACursor(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Reshard(data, fsm.Layout{Shards: 2})
		body, want := `"`+strings.Repeat("b", durablekeys.MaxIndexBody-2)+`"`, 0
		for _, letter := range []string{"{", "}", "%", "\xff"} {
			var ats []string
			for range 250 {
				ats = append(ats, fmt.Sprintf(`[%d, %q]`, want, strings.Repeat("a", 400)))
				want++
			}
			w.store(strings.Repeat(letter, durablekeys.MaxKey), body, ats...)
		}

		for _, isReverse := range []bool{false, true} {
			q, seen, pages := durablekeys.IndexQuery{Limit: want, IsReverse: isReverse}, map[string]bool{}, 0
			for ; pages < 10 && (pages == 0 || q.After != ""); pages++ {
				page, err := w.readAt("n1", q)
				if err != nil {
					t.Fatal(err)
				}
				for _, e := range page.Entries {
					seen[string(e.At)] = true
				}
				q.After = page.Cursor
			}
			if len(seen) != want || pages < 2 || q.After != "" {
				t.Errorf("%d pages have %d entries, want %d on several", pages, len(seen), want)
			}
		}

		if got := w.post("reader", reading(`"index": "i", "reverse": true, "limit": 1`)); !strings.Contains(got, `"keyBase64":"////`) {
			t.Errorf("a key that is not text comes as %.100q", got)
		}
	})
}

func TestIndexIsCountedAndSummed(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		for _, key := range numbers(10) {
			w.declare(key, `[{"at": ["price"], "body": {"n": 0.1}}, {"at": ["none"]}]`)
			w.store("id"+key, `{"n":9007199254740993}`, `["id"]`) // the program would round it
		}
		w.declare("odd", `{"at": ["text"], "body": {"n": "secret"}}`)

		w.want(w.post("reader", reading(`"index": "i", "count": true`)), `200 {"count":31}`)
		for prefix, want := range map[string]string{"price": `10,"sum":1`, "id": `10,"sum":90071992547409930`, "none": `10,"sum":0`, "nobody": `0,"sum":0`} {
			w.want(w.post("reader", reading(`"index": "i", "count": true, "sum": "n", "prefix": ["`+prefix+`"]`)), `200 {"count":`+want+`}`)
		}
		w.wantFailure(w.failureOf("reader", `"index": "i", "sum": "n"`), durablekeys.BadReply, `has "n", but not as a number`)

		outcomes := w.outcomesOf("reader", durablekeys.KindRequest)
		w.want(fmt.Sprint(outcomes[0].Listed, outcomes[len(outcomes)-1].Listed), "[{i count 0s false}] [{i sum 0s true}]")
	})
}

func TestSumCoversALimitedNumberOfEntries(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		var ats []string
		for n := range durablekeys.MaxSummed / 10 {
			ats = append(ats, fmt.Sprintf("[%d]", n))
		}
		for _, key := range numbers(10) {
			w.store(key, `{"n":2}`, ats...)
		}
		w.want(w.post("reader", reading(`"index": "i", "sum": "n"`)), `200 {"count":100000,"sum":200000}`)

		w.store("one more", `{"n":2}`, "[0]")
		w.wantFailure(w.failureOf("reader", `"index": "i", "sum": "n"`), durablekeys.BadReply, "the sum covers 100001 entries; at most 100000")
		w.want(w.post("reader", reading(`"index": "i", "count": true`)), `200 {"count":100001}`)
	})
}

func TestOperatorsFindTheIndexesOfAGroup(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", `{"index": {"by": {"at": ["z"]}, "by-user": {"at": [true]}, "gone": {"at": [1]}}}`)
		w.post("b", `{"index": {"by": {"at": [1]}, "Z": {"at": [1]}, "zz": {"at": [1]}}}`)
		w.post("a", `{"index": {"gone": null}}`)

		last := ""
		for _, want := range []string{"Z", "by", "by-user", "zz", ""} {
			var err error
			if last, err = w.Nodes()["n1"].Store.DurableKeys().NextIndex(t.Context(), group, last); err != nil || last != want {
				t.Fatalf("got the index %q and %v, want %q", last, err, want)
			}
		}
		w.want(fmt.Sprint(w.list(`"index": "by"`).keys()), "[b a]")
	})
}

func TestFolderIsReadUpToANameAndInReverse(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.post("a", `{"values": {"h": 0, "i/": 0, "i/1": 0, "i/10": 0, "i/2": 0, "i/3": 0, "i/é": 0, "j/1": 0}}`)
		w.post("a", `{"values": {"i/3": null}}`)

		for members, want := range map[string]string{
			`"reverse": true`:                                  "i/é i/2 i/10 i/1 i/ false",
			`"reverse": true, "limit": 2`:                      "i/é i/2 true",
			`"reverse": true, "before": "i/2", "limit": 3`:     "i/10 i/1 i/ false",
			`"reverse": true, "after": "i/1", "before": "i/é"`: "i/2 i/10 false",
			`"reverse": true, "after": "a", "before": "z"`:     "i/é i/2 i/10 i/1 i/ false",
			`"reverse": true, "before": "a"`:                   "false",
			`"reverse": true, "after": "z"`:                    "false",
			`"before": "i/2", "limit": 3`:                      "i/ i/1 i/10 false",
			`"after": "i/1", "before": "i/2"`:                  "i/10 false",
			`"after": "i/2", "before": "i/1"`:                  "false",
		} {
			got := w.post("a", reading(`"prefix": "i/", `+members))
			got = strings.NewReplacer(`200 {"values":{`, "", `"`, "", `:0,`, " ", `:0`, " ", `},"more":`, "", "}", "").Replace(got)
			w.want(got, want)
		}
		w.want(w.post("a", reading(`"before": "i"`)), `200 {"values":{"alarms":0,"h":0},"more":false}`)
	})
}

func TestEachGroupReadsOnlyItsOwnIndexes(t *testing.T) {
	withBilling(t, func(t *testing.T, w *world) {
		w.declare("a", `{"at": [1]}`)
		head := "POST /a HTTP/1.1\r\nContent-Type: application/json\r\n\r\n"
		response, err := w.nodes["n1"].client.TakeTurn(t.Context(), billing, "a", []byte(head), []byte(reading(`"index": "i", "count": true`)), nil)
		if err != nil || !strings.HasSuffix(string(response), `{"count":0}`) {
			t.Errorf("the other group has got %q and %v", response, err)
		}
		w.wantFailure(w.failureOf("a", `"index": "i", "group": "billing"`), durablekeys.BadReply, "only its own group's indexes")
	})
}
