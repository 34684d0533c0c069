package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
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
			`"prefix": "", "from": null, "sum": ""`:     "a b c d e f g",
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
