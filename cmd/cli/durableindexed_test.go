package cli_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// indexedKeys is a store whose durable data has the key alice, with one value and one index entry.
type indexedKeys struct{ httpapitest.Keys }

func (indexedKeys) Keyspace(_ context.Context, name string) (*fsm.Keyspace, error) {
	return &fsm.Keyspace{Name: name, Durable: "bank", Shards: 1}, nil
}

func (indexedKeys) ReadDurableShard(_ context.Context, _ *fsm.Keyspace, _ int, _ string, take func([]*store.Entry) error) error {
	at, _ := entries.EncodeAt([]byte(`["carol", 9]`))
	return take([]*store.Entry{
		{Key: entries.HeadName("alice"), Value: headWithOneValue},
		{Key: entries.IndexEntryName("by-bidder", at, "alice"), Value: "5"},
		{Key: "v{alice}n", Value: "1"},
	})
}

func TestExportsAndImportsHaveIndexEntries(t *testing.T) {
	const line = `{"key":"alice","values":{"n":1},"index":{"by-bidder":[{"at":["carol",9],"body":5}],"open":[]}}`
	w := newErasureWorld(t, fsm.LevelDefaults, func(*erasureWorld, int64, *http.Request) {})
	w.expect("durable export bank", exit.OK, line, "")

	file := filepath.Join(w.dir, "keys.jsonl")
	if err := os.WriteFile(file, []byte(line+"\n"+`{"key":"old","values":{"n":1},"index":{"by-bidder":null,"open":null}}`), 0o600); err != nil {
		t.Fatal(err)
	}

	command := "durable import bank --overwrite -f " + file
	w.expect(command+" --dry-run", exit.OK, `~ (index by-bidder ["carol",9]): {"bid":9007199254740993} -> 5`, "")
	w.expect(command+" --dry-run", exit.OK, `- (index open [true]): null`, "")
	w.expect(command, exit.OK, "wrote 2 keys", "replace alice, replace old")

	repairs := w.repairer.Repairs()
	if got := fmt.Sprintf("%s %s", repairs[0].Index, repairs[1].Index); got != `[{by-bidder  ["carol",9] 5}] []` {
		t.Errorf("the keys have got the entries %s", got)
	}
}
