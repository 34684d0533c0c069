package cli_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/durablekeys/durablekeystest"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// oneCopy is a cluster with one copy of the keyspace "orders", in which some keys differ.
type oneCopy struct {
	keys             []client.SetAsideKey
	silent           []string
	isPending, stays bool
}

func (c oneCopy) List(context.Context, string) client.SetAsideList {
	one := client.SetAsideCopy{Node: "n1", Name: "orders.0.20261201T101500Z.jsonl", Keyspace: "orders", Verdict: client.SetAsideLost, Acknowledged: !c.isPending}
	return client.SetAsideList{Items: []client.SetAsideCopy{one}, SilentNodes: c.silent}
}

func (c oneCopy) Diff(ctx context.Context, _ *fsm.Keyspace, _ string, take func(client.SetAsideKey) error) (client.SetAsideList, error) {
	for _, k := range c.keys {
		if err := take(k); err != nil {
			return client.SetAsideList{}, err
		}
	}
	return c.List(ctx, ""), nil
}

func (c oneCopy) Acknowledge(ctx context.Context, _ string) client.SetAsideList {
	return c.List(ctx, "")
}

func (c oneCopy) Delete(ctx context.Context, _ string) client.SetAsideList {
	if c.stays {
		return c.List(ctx, "")
	}
	return client.SetAsideList{SilentNodes: c.silent}
}

// conditionalKeys notes each write with its condition. The key "raced" always has another revision.
type conditionalKeys struct {
	httpapitest.Keys
	mu     sync.Mutex
	writes []string
}

func (k *conditionalKeys) note(key, what string, condition *uint64) (store.Value, error) {
	if condition == nil || key == "raced" {
		return store.Value{}, fsm.Errorf(fsm.StaleRevision, "key", key, "has another revision")
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.writes = append(k.writes, fmt.Sprintf("%s%s@%d", key, what, *condition))
	return store.Value{Key: key, Revision: 1}, nil
}

func (k *conditionalKeys) PutBinary(_ context.Context, _, key string, value []byte, ttl time.Duration, condition *uint64) (store.Value, error) {
	if ttl > 0 {
		value = append(value, "+ttl"...)
	}
	return k.note(key, "="+string(value), condition)
}

func (k *conditionalKeys) DeleteBinary(_ context.Context, _, key string, condition *uint64) (store.Value, error) {
	return k.note(key, " deleted", condition)
}

func differingKeys() []client.SetAsideKey {
	saved, live := &client.SetAsideVersion{Value: "2"}, &client.SetAsideVersion{Revision: 7, Value: "1"}
	binary := base64.StdEncoding.EncodeToString([]byte("\xff"))
	return []client.SetAsideKey{
		{Key: "old", State: client.KeyUndone, Saved: saved, Live: live},
		{Key: "raced", State: client.KeyUndone, Saved: saved, Live: live},
		{Key: "back", State: client.KeyUndone, Live: live},
		{Key: "?", KeyBase64: binary, State: client.KeyUndone, Saved: &client.SetAsideVersion{Base64: binary, ExpiresAt: time.Now().Add(time.Hour)}},
		{Key: "missing", State: client.KeyMissing, Saved: saved},
		{Key: "changed\x1b[2J", State: client.KeyChanged, Saved: saved, Live: live},
		{Key: "twice", State: client.KeyUndone, Ambiguous: true, Saved: saved, Live: live},
		{Key: "twice", State: client.KeyUndone, Ambiguous: true, Live: live},
	}
}

func TestSetAsideCommands(t *testing.T) {
	const undone = "back deleted@7 old=2@7 \xff=\xff+ttl@0"
	for _, c := range []struct {
		command, writes, output string
		copy                    oneCopy
		code                    int
	}{
		{command: "diff orders", output: `changed\x1b[2J`},
		{command: "restore orders", writes: undone, output: "restored 3 keys of keyspace orders\nskipped 1 key: written meanwhile"},
		{command: "restore orders --missing --prefix m", writes: "missing=2@0"},
		{command: "restore orders --missing --prefix c", output: "write back with --overwrite"},
		{command: "restore orders --overwrite --prefix c", writes: "changed\x1b[2J=2@7"},
		{command: "restore orders --overwrite --key twice", output: "skipped 1 key: the copies disagree"},
		{command: "restore orders --key other", output: "no copy has a lost version of key other"},
		{command: "restore orders", copy: oneCopy{silent: []string{"n2"}}, code: exit.NoLeader, output: "node n2 did not respond"},
		{command: "restore orders --ignore-silent-nodes", copy: oneCopy{silent: []string{"n2"}}, writes: undone},
		{command: "acknowledge orders", copy: oneCopy{isPending: true}, code: exit.NoLeader, output: "not compared yet"},
		{command: "delete orders", code: exit.Usage, output: "--yes"},
		{command: "delete orders --yes", copy: oneCopy{stays: true}, code: exit.Conflict, output: "keeps 1 file"},
		{command: "delete orders --yes", copy: oneCopy{stays: true}, code: exit.Conflict, output: "choose whether to write them back with paceline set-aside restore orders"},
		{command: "delete orders --yes", copy: oneCopy{silent: []string{"n2"}}, code: exit.NoLeader, output: "node n2 did not respond"},
	} {
		t.Run(c.command, func(t *testing.T) {
			cluster, keys := httpapitest.New("n1"), &conditionalKeys{}
			cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders"}})
			c.copy.keys = differingKeys()
			run := commandsAgainst(t, httpapi.Config{Keys: keys, SetAside: c.copy, Cluster: cluster, Status: cluster.Status})

			code, output := run("set-aside "+c.command, nil)
			slices.Sort(keys.writes)
			if writes := strings.Join(keys.writes, " "); code != c.code || writes != c.writes || !strings.Contains(output, c.output) {
				t.Errorf("exit code %d, the writes %q, and the output:\n%s", code, writes, output)
			}
		})
	}
}

// withBank returns a cluster with the group "bank", which has durable keys.
func withBank() *httpapitest.Cluster {
	cluster := httpapitest.New("n1")
	httpapitest.Web(cluster)
	service := &fsm.Service{Hosts: []string{"bank.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
	cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "bank", Template: "web", MaxSize: 1, Service: service}})
	return cluster
}

// The bank's present version has no turns, and the node marks no key, as one of 0.7.0 does some seconds after a transfer.
func TestSetAsideWritesNoSideOfATransfer(t *testing.T) {
	key := func(name, state string, revision uint64) client.SetAsideKey {
		saved := &client.SetAsideVersion{Values: []client.DurableValue{{Name: "balance", JSON: "60"}}}
		return client.SetAsideKey{Key: name, State: state, Saved: saved, Live: &client.SetAsideVersion{Revision: revision}}
	}
	keys := []client.SetAsideKey{key("anna", client.KeyUndone, 7), key("arno", client.KeyUndone, 7), key("changed", client.KeyChanged, 7), key("raced", client.KeyUndone, 6)}

	for _, c := range []struct {
		flags, writes, output string
		code                  int
	}{
		{flags: "", code: exit.Conflict, output: "nothing was written, and the copies stay"},
		{flags: "--key anna", code: exit.Conflict, output: "can be lost or count twice"},
		{flags: "--key changed --overwrite", code: exit.Conflict, output: "stay lost"},
		{flags: "--missing --copy n1", code: exit.Conflict, output: "nothing was written"},
		{flags: "--key other", output: "restored 0 keys"},
		{flags: "--ignore-lost-messages --prefix a", writes: "anna arno", output: "restored 2 keys"},
		{flags: "--ignore-lost-messages --key anna --key changed", writes: "anna", code: exit.Conflict, output: "on one side only"},
		{flags: "--ignore-lost-messages --overwrite", writes: "anna arno changed", code: exit.Conflict, output: "still differs in 1 key"},
	} {
		t.Run(c.flags, func(t *testing.T) {
			cluster, repairs := withBank(), &durablekeystest.Repairer{}
			run := commandsAgainst(t, httpapi.Config{Keys: httpapitest.Keys{}, Repairs: repairs, SetAside: oneCopy{keys: keys}, Cluster: cluster, Status: cluster.Status})

			code, output := run("set-aside restore bank-data "+c.flags, nil)
			var written []string
			for _, r := range repairs.Repairs() {
				written = append(written, r.Key)
			}
			if writes := strings.Join(written, " "); code != c.code || writes != c.writes || !strings.Contains(output, c.output) {
				t.Errorf("exit code %d, the writes %q, and the output:\n%s", code, writes, output)
			}
		})
	}
}
