package turns_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// indexing returns the body of a request whose turn gives its key one entry in the index "i", with further members.
func indexing(at int, members ...string) string {
	return "{" + strings.Join(append(members, fmt.Sprintf(`"index": {"i": {"at": [%d], "body": "b"}}`, at)), ",") + "}"
}

// wantIndex checks the keys and the at of all entries of the index "i".
func (w *world) wantIndex(want ...string) {
	w.t.Helper()
	var got []string
	for _, e := range w.list(`"index": "i"`).Entries {
		got = append(got, e.Key+string(e.At))
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("the index has %q, want %q", got, want)
	}
}

// exportedEntries returns the keys and the at of the entries that an export reads.
func (w *world) exportedEntries() string {
	var g entries.Gatherer
	k, _ := w.State().DurableData(group)
	for shard := range k.Shards {
		err := w.Nodes()[w.follower("a")].Store.ReadDurableShard(w.t.Context(), k, shard, "", func(page []*store.Entry) error {
			for _, e := range page {
				g.Add(e.Key, e.Value)
			}
			return nil
		})
		if err != nil {
			w.t.Fatal(err)
		}
	}

	var list []string
	err := g.Flush(func(whole *durablekeys.Whole) error {
		for _, e := range whole.Index {
			list = append(list, e.Key+string(e.At))
		}
		return nil
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return strings.Join(list, " ")
}

func TestEntriesTakeEffectWithTheirTurnOrNotAtAll(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.want(w.post("a", indexing(1)), "200 1")
		w.wantIndex("a[1]")

		w.want(w.post("a", indexing(2, `"status": 500`)), "500 2")
		w.wantIndex("a[1]")

		// The store refuses this turn only after its entries were written to the transaction.
		large := strings.Repeat("x", durablekeys.MaxMessage-2)
		values := fmt.Sprintf(`"values": {"f/1": %[1]q, "f/2": %[1]q, "f/3": %[1]q}`, strings.Repeat(large, 4)[:durablekeys.MaxValue-100])
		reply := indexing(3, values, strings.Trim(send("b", slices.Repeat([]string{large}, 6)...), "{}"))
		w.program.Store(new(durablekeys.TurnSender(replier(func(turn) string { return reply }))))
		_, err := w.nodes["n1"].client.TakeTurn(t.Context(), group, "a", []byte("PUT /a HTTP/1.1\r\n\r\n"), nil, nil)
		if err == nil || !strings.Contains(err.Error(), "of a shard at once") {
			t.Fatalf("a turn of over 4 MiB has got %v", err)
		}
		w.program.Store(nil)
		w.wantIndex("a[1]")

		w.want(w.post("a", indexing(4, `"status": 409`), "Idempotency-Key: k"), "409 2")
		w.want(w.post("a", indexing(5)), "200 3")
		w.want(w.post("a", indexing(4, `"status": 409`), "Idempotency-Key: k"), "409 2")
		w.wantIndex("a[5]")
	})
}

func TestEntriesFollowTheirKeys(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for n, key := range []string{"a", "b", "c", "d", "e"} {
			w.want(w.post(key, indexing(n)), "200 1")
		}

		w.Reshard(data, fsm.Layout{Shards: 7})
		pass(10 * time.Second)
		w.kill(w.leader("a"))
		pass(10 * time.Second)
		w.wantIndex("a[0]", "b[1]", "c[2]", "d[3]", "e[4]")

		w.want(w.post("a", indexing(9)), "200 2")
		w.repair(durablekeys.Repair{Key: "b", Action: durablekeys.Delete})
		w.post("c", `{"values": {"requests": null, "alarms": null}}`)
		w.repair(setRequests("d", 100))
		w.repair(durablekeys.Repair{Key: "e", Action: durablekeys.Replace, Values: setRequests("e", 1).Values, Index: []durablekeys.IndexEntry{{Index: "i", At: []byte("[-1]")}}})
		w.wantIndex("e[-1]", "d[3]", "a[9]")

		if got := w.exportedEntries(); got != "a[9] d[3] e[-1]" {
			t.Errorf("an export has the entries %s", got)
		}

		var measured durablekeys.Size
		for _, n := range w.Nodes() {
			measured.Add(n.Store.MeasureIndexes()[group])
		}
		counted := w.Nodes()[w.leader("a")].Store.CountDurableKeys(t.Context())[0].IndexEntries
		if counted != measured || counted.Count != 3 || counted.Bytes < 3*len("zi{a}") {
			t.Errorf("status counts %+v, and the metrics %+v", counted, measured)
		}
	})
}

func TestEntriesFillAQuotaAndCanBeRemovedThen(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		var list []string
		for n := range durablekeys.MaxIndexEntries {
			list = append(list, fmt.Sprintf(`{"at": [%d], "body": "%01000d"}`, n, 0))
		}

		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
		w.fillWith(func(string) string { return `{"index": {"i": [` + strings.Join(list, ",") + `]}}` })
		if len(w.runs) > 10 {
			t.Errorf("%d turns of 250 KB have fitted into 1 MiB", len(w.runs))
		}
		w.want(w.post("new", indexing(1)), string(fsm.OutOfMemory))

		w.want(w.post("0", `{"values": null, "index": {"i": null}}`), "200 2")
		w.want(w.post("1", `{"values": {"requests": null, "alarms": null}}`), "200 2")
		w.repair(durablekeys.Repair{Key: "2", Action: durablekeys.Delete})
		pass(30 * time.Second)
		w.want(w.post("new", indexing(1)), "200 1")
	})
}
