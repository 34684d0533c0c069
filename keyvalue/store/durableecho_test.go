package store_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keyserver"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// asOwner is the storage of a node for the owner of a key, whichever instance asks.
type asOwner struct {
	durablekeys.Storage
	owner durablekeys.Caller
}

func (s asOwner) Read(ctx context.Context, _ durablekeys.Caller, q durablekeys.Query) (durablekeys.State, error) {
	return s.Storage.Read(ctx, s.owner, q)
}

func (s asOwner) Write(ctx context.Context, _ durablekeys.Caller, c durablekeys.Change) (durablekeys.State, error) {
	return s.Storage.Write(ctx, s.owner, c)
}

type fixedState struct{ state *fsm.State }

func (f fixedState) State() *fsm.State                               { return f.state }
func (f fixedState) StrongState(context.Context) (*fsm.State, error) { return f.state, nil }

// protocol returns a function that sends a request of the HTTP protocol for a key, through a node that does not lead its shard.
func (w lots) protocol(key string) func(method string, body []byte) []byte {
	token, hash := fsm.NewInstanceToken("i3", [16]byte{1})
	storage := asOwner{w.Nodes()[w.replicas(key)[1]].Store.DurableKeys(), w.owner(key)}
	larger := lotsGroup(true)
	larger.Group.MaxSize++
	w.Must(larger, fsm.LaunchInstances{Group: "lots", Term: w.State().Term(), Launches: []fsm.Launch{{ID: "i3", Node: "worker"}}})
	w.Must(fsm.ReportInstances{Node: "worker", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "i3", State: fsm.Starting, TokenSHA256: hash}}})
	server := keyserver.New(fixedState{w.State()}, storage, keyserver.Home{Node: "worker"})

	return func(method string, body []byte) []byte {
		w.t.Helper()
		got := server.Serve(w.context(), durablekeys.Request{Token: token, Method: method, Path: "/1/k-a", Body: body})
		if got.Status != http.StatusOK || len(body) > durablekeys.MaxBody {
			w.t.Fatalf("%s of %d bytes: %d %s", method, len(body), got.Status, got.Body)
		}
		return got.Body
	}
}

type textState struct {
	Revision uint64
	Values   map[string]string
}

// escaped encodes a state with an escape for each character of its names and values.
func (s textState) escaped() []byte {
	quote := func(b []byte, text string) []byte {
		const digits = "0123456789abcdef"
		b = append(b, '"')
		for _, u := range utf16.Encode([]rune(text)) {
			b = append(b, '\\', 'u', digits[u>>12], digits[u>>8&15], digits[u>>4&15], digits[u&15])
		}
		return append(b, '"')
	}

	b := fmt.Appendf(nil, `{"revision": %d, "values": {"deleted": null`, s.Revision)
	for name, value := range s.Values {
		b = quote(append(b, ",\n  "...), name)
		b = quote(append(b, ": "...), value)
	}
	return append(b, "}}"...)
}

func TestAWriteAcceptsTheLargestReads(t *testing.T) {
	tier.Require(t, tier.CI)
	const nameAndQuotes = len(`0000""`)
	for name, c := range map[string]struct {
		key, text string
		count     int
	}{
		"largest values": {"42", strings.Repeat("<", durablekeys.MaxValue-nameAndQuotes), 2},
		"most values":    {"42", strings.Repeat("é", (durablekeys.MaxRead/durablekeys.MaxReadValues-nameAndQuotes)/2), durablekeys.MaxReadValues},
		"longest key":    {strings.Repeat("k", durablekeys.MaxKey), "😀", durablekeys.MaxReadValues},
	} {
		t.Run(name, func(t *testing.T) {
			withLots(t, threeDisks(), func(t *testing.T, w lots) {
				want := map[string]string{}
				var change durablekeys.Change
				for n := range c.count {
					name := fmt.Sprintf("%04d", n)
					want[name] = c.text
					change.Values = append(change.Values, durablekeys.Value{Name: name, JSON: []byte(`"` + c.text + `"`)})
					if len(change.Values) == min(c.count, 1000) {
						w.must(w.update("n1", c.key, change))
						change.Values = nil
					}
				}

				ask := w.protocol(c.key)
				read := func() (s textState) {
					if err := json.Unmarshal(ask("GET", nil), &s); err != nil || !maps.Equal(s.Values, want) {
						t.Fatalf("a read has %d values, or other ones: %v", len(s.Values), err)
					}
					return s
				}
				ask("POST", ask("GET", nil))

				changed := read()
				changed.Values["0001"], want["0001"] = "new", "new"
				ask("POST", changed.escaped())
				read()
			})
		})
	}
}

func TestTheLargestWriteReachesAllReplicas(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		var change durablekeys.Change
		for n := range durablekeys.MaxChanges {
			change.Values = append(change.Values, durablekeys.Value{Name: fmt.Sprintf("%05d", n), JSON: []byte(strings.Repeat("1", durablekeys.MaxWrite/durablekeys.MaxChanges-5))})
		}

		// Each entry repeats the key, so that this write is too large for the store.
		long := strings.Repeat("k", durablekeys.MaxKey)
		if _, err := w.update("n1", long, change); fsm.KindOf(err) != fsm.TooLarge {
			t.Errorf("with the longest key: %v", err)
		}
		if got := w.must(w.read("n1", w.owner(long))); got.Revision != 0 || len(got.Values) > 0 {
			t.Errorf("a refused write has left %d values at revision %d", len(got.Values), got.Revision)
		}

		nodes := w.replicas("42")
		w.must(w.update(nodes[1], "42", change))
		w.Kill(nodes[0])
		w.Until("another node leads", func() bool { return w.replicas("42")[0] != nodes[0] })

		last := change.Values[len(change.Values)-1]
		got := w.must(w.Nodes()[nodes[1]].Store.DurableKeys().Read(w.context(), w.owner("42"), durablekeys.Query{Names: []string{last.Name}}))
		if valuesOf(got) != last.Name+"="+string(last.JSON) {
			t.Errorf("the next leader has %s", valuesOf(got))
		}
	})
}
