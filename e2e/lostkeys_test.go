//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// lostKeys is a fleet with ordinary keys in the keyspace "plain", and the sample's durable counters in "app-data". Every key
// holds a number, which rises between the images of the disks and the power cut.
type lostKeys struct {
	*fleet
	images map[*node]string
}

const lostKeyCount = 64

var lostKeyspaces = []string{"plain", "app-data"}

func startLostKeys(t *testing.T, nodes int) *lostKeys {
	full(t)
	f := &lostKeys{fleet: newFleet(t, nodes), images: map[*node]string{}}
	for _, n := range f.nodes {
		n.flags = []string{"--allow-artifacts", "--internal-addr", n.ip} // another cluster on this machine may have the keys port on loopback
	}

	f.startAll()
	f.whole()
	f.reachesNewestLevel()
	f.keyspace(fsm.Keyspace{Name: "plain", Shards: 64})
	f.cli("deploy", "app", "--command", "@sample", "--shard-key", "path:2", "--durable", "--bake", "100ms")
	f.settled("app-data", nodes)
	f.raiseAll(1)
	return f
}

// read returns the number in a key, or 0.
func (f *lostKeys) read(keyspace string, key int) (number int) {
	f.t.Helper()
	eventually(f.t, 2*settleDeadline, fmt.Sprintf("key %d of %s", key, keyspace), func() (err error) {
		if keyspace != "plain" {
			number, err = f.count(http.MethodGet, key)
			return err
		}

		value, _, err := f.client(alive(f.nodes)...).GetKey(f.t.Context(), keyspace, fmt.Sprint(key))
		if err != nil {
			return err
		}
		return json.Unmarshal(value, &number)
	})
	return number
}

func (f *lostKeys) count(method string, key int) (int, error) {
	ctx, cancel := context.WithTimeout(f.t.Context(), settleDeadline)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%s/counters/%d", alive(f.nodes)[0].traffic(), key), nil)
	must(f.t, err)
	req.Close = true

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	body, err := readAll(resp.Body, nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("status %d: %s (%v)", resp.StatusCode, body, err)
	}

	var got struct{ Count int }
	err = json.Unmarshal(body, &got)
	return got.Count, err
}

// raise writes a key until it has a number.
func (f *lostKeys) raise(keyspace string, key, to int) {
	f.t.Helper()
	eventually(f.t, 2*settleDeadline, fmt.Sprintf("a write of key %d of %s", key, keyspace), func() (err error) {
		if keyspace == "plain" {
			_, err = f.client(alive(f.nodes)...).PutKey(f.t.Context(), keyspace, fmt.Sprint(key), fmt.Append(nil, to), 0)
			return err
		}

		for number := f.read(keyspace, key); number < to && err == nil; {
			number, err = f.count(http.MethodPost, key)
		}
		return err
	})
}

func (f *lostKeys) raiseAll(to int) {
	f.t.Helper()
	for key := range lostKeyCount {
		for _, keyspace := range lostKeyspaces {
			f.raise(keyspace, key, to)
		}
	}
}

// takeImages copies the disks of running nodes, as a hypervisor does.
func (f *lostKeys) takeImages(nodes ...*node) {
	for _, n := range nodes {
		f.images[n] = filepath.Join(f.t.TempDir(), "image")
		n.freeze()
		err := exec.Command("cp", "-a", n.dir, f.images[n]).Run()
		n.thaw()
		must(f.t, err)
	}
}

// cutPower ends all processes, once the replicas have logged their commit numbers, and reverts the disks that have images.
func (f *lostKeys) cutPower() {
	time.Sleep(3 * time.Second) //archtest:ok the stores log them each second, and show that nowhere

	running := &fleet{t: f.t, nodes: alive(f.nodes)}
	running.killAll()
	for _, n := range f.nodes {
		n.endInstances()
	}
	for n, image := range f.images {
		must(f.t, os.RemoveAll(n.dir))
		must(f.t, exec.Command("cp", "-a", image, n.dir).Run())
	}
}

// startLast starts some nodes, and the others only when the first ones serve a key.
func (f *lostKeys) startLast(first, last []*node) {
	for _, n := range first {
		n.start()
	}
	f.leaderAmong(first...)

	key := 0
	eventually(f.t, 2*settleDeadline, "a shard that is served", func() error {
		ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
		defer cancel()

		key++
		_, err := f.client(first...).PutKey(ctx, "plain", fmt.Sprint("probe", key), nil, 0)
		return err
	})
	for _, n := range last {
		n.start()
	}
}

// awaitVerdicts waits until all shards are complete again, and all copies are judged.
func (f *lostKeys) awaitVerdicts() {
	f.whole()
	for _, keyspace := range lostKeyspaces {
		f.settled(keyspace, len(f.nodes))
	}

	eventually(f.t, 4*settleDeadline, "the verdicts", func() error {
		list, err := f.any().ListSetAside(f.t.Context(), "")
		if err != nil {
			return err
		}
		if len(list.SilentNodes) > 0 || slices.ContainsFunc(list.Items, func(c client.SetAsideCopy) bool { return c.Verdict == client.SetAsidePending }) {
			return fmt.Errorf("the copies are %+v", list)
		}
		return nil
	})
}

// undone returns the keys that have lost a write, and whose acknowledged number is in some node's files.
func (f *lostKeys) undone(keyspace string, acknowledged int) (keys []int) {
	var saved []byte
	paths, err := filepath.Glob(filepath.Join(f.dir, "*", "store.set-aside", keyspace+".*.jsonl"))
	must(f.t, err)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		must(f.t, err)
		saved = append(saved, text...)
	}

	isSaved := map[string]bool{}
	for line := range bytes.Lines(saved) {
		var item client.ExportedKey
		must(f.t, json.Unmarshal(line, &item))
		isSaved[item.Key] = isSaved[item.Key] || item.Value == fmt.Sprint(acknowledged)
	}

	gone := 0
	for key := range lostKeyCount {
		switch {
		case f.read(keyspace, key) == acknowledged:
		case isSaved[fmt.Sprint(key)] || isSaved[fmt.Sprintf("v{%d}count", key)]:
			keys = append(keys, key)
		default:
			gone++
		}
	}
	f.t.Logf("%s: %d undone keys are in %d files, and %d are on no disk", keyspace, len(keys), len(paths), gone)
	return keys
}

// recoverAll does what the status advises for each keyspace with undone keys, and returns how many keyspaces have some.
func (f *lostKeys) recoverAll(acknowledged int) (affected int) {
	f.awaitVerdicts()
	for _, keyspace := range lostKeyspaces {
		if keys := f.undone(keyspace, acknowledged); len(keys) > 0 {
			f.recover(keyspace, keys, acknowledged)
			affected++
		}
	}
	return affected
}

func (f *lostKeys) recover(keyspace string, keys []int, acknowledged int) {
	later, others := keys[0], keys[1:]
	f.raise(keyspace, later, acknowledged+1)
	f.awaitFinding("keys_lost", keyspace, "paceline set-aside diff "+keyspace)

	listed := strings.Fields(f.cli("set-aside", "diff", keyspace, "-o", "name"))
	for _, key := range keys {
		if !slices.Contains(listed, fmt.Sprint(key)) {
			f.t.Errorf("key %d of %s is undone, and not among %v", key, keyspace, listed)
		}
	}

	f.t.Log(f.cli("set-aside", "diff", keyspace, "--prefix", fmt.Sprint(later)))
	if keyspace == "plain" {
		f.cli("set-aside", "restore", keyspace)
	} else {
		f.refusedRestore("on one side only", keyspace, "--ignore-lost-messages")
	}
	for _, key := range others {
		f.want(keyspace, key, acknowledged)
	}
	f.want(keyspace, later, acknowledged+1)

	f.cli("set-aside", "restore", keyspace, "--key", fmt.Sprint(later), "--overwrite", "--ignore-lost-messages")
	f.want(keyspace, later, acknowledged)

	f.awaitFinding("keys_lost", keyspace, "paceline set-aside restore "+keyspace)
	f.cli("set-aside", "acknowledge", keyspace)
	eventually(f.t, settleDeadline, "the end of the problem", func() error { return f.lacksLoss(keyspace) })
	f.cli("set-aside", "delete", keyspace, "--yes")

	for _, action := range []string{"diff-set-aside", "acknowledge-set-aside", "delete-set-aside"} {
		eventually(f.t, settleDeadline, action+" in the audit trail", func() error {
			if trail := f.cli("audit", "list", "-o", "json"); !strings.Contains(trail, action) {
				return fmt.Errorf("the trail is %s", trail)
			}
			return nil
		})
	}
}

// refusedRestore runs "set-aside restore", which must fail with a conflict and print a text.
func (f *lostKeys) refusedRestore(text string, args ...string) {
	f.t.Helper()
	const conflict = 5
	out, code := paceline(f.t.Context(), slices.Concat([]string{"set-aside", "restore", "--endpoint", alive(f.nodes)[0].api()}, args)...)
	f.t.Log(out)
	if code != conflict || !strings.Contains(out, text) {
		f.t.Errorf("the restore has exited with %d, or does not say %q", code, text)
	}
}

func (f *lostKeys) want(keyspace string, key, number int) {
	f.t.Helper()
	if got := f.read(keyspace, key); got != number {
		f.t.Errorf("key %d of %s is %d, want %d", key, keyspace, got, number)
	}
}

func (f *lostKeys) lacksLoss(keyspace string) error {
	st, err := f.any().Status(f.t.Context())
	if err != nil {
		return err
	}

	for _, p := range st.Problems {
		if p.Code == "keys_lost" && p.Name == keyspace {
			return fmt.Errorf("the status has %s", p.Message)
		}
	}
	return nil
}

// A shard loses writes only if one reverted disk is checked against the other first, so the test repeats the fault.
func TestLostKeysOfFiveVotersThatStartTogether(t *testing.T) {
	f := startLostKeys(t, 5)
	for number := 2; number < 8; number++ {
		f.takeImages(f.nodes[:2]...)
		f.raiseAll(number)
		f.cutPower()
		f.startAll()
		if f.recoverAll(number) > 0 {
			return
		}
	}
	t.Error("no key was undone, so nothing was tested")
}

func TestLostKeysOfFiveVotersOfWhichOneWasAway(t *testing.T) {
	f := startLostKeys(t, 5)
	f.takeImages(f.nodes[:2]...)
	f.nodes[2].kill()
	f.raiseAll(2)
	f.cutPower()

	f.startLast(f.nodes[:3], f.nodes[3:])
	if f.recoverAll(2) == 0 {
		t.Error("no key was undone, so nothing was tested")
	}
}

func TestLostKeysOfThreeVotersWhoseGoodDiskComesLast(t *testing.T) {
	f := startLostKeys(t, 3)
	f.takeImages(f.nodes[:2]...)
	f.raiseAll(2)
	f.cutPower()

	f.startLast(f.nodes[:2], f.nodes[2:])
	if affected := f.recoverAll(2); affected != len(lostKeyspaces) {
		t.Errorf("only %d keyspaces had undone keys", affected)
	}
}

// The large key exceeds the memory of one comparison, and is written back in parts.
func TestLostKeysOfWhichOneIsLargeAndOneDeleted(t *testing.T) {
	const items, large, deleted = 6144, "large", 0
	f := startLostKeys(t, 3)
	f.importLarge(large, "old", items/8)
	f.takeImages(f.nodes[:2]...)
	f.importLarge(large, "new", items)
	f.cli("durable", "delete", "app", fmt.Sprint(deleted))
	f.cutPower()

	f.startLast(f.nodes[:2], f.nodes[2:])
	f.awaitVerdicts()
	f.want("app-data", deleted, 1)

	if said := f.cli("set-aside", "restore", "app-data", "--ignore-lost-messages"); !strings.Contains(said, "restored 2 keys") {
		t.Errorf("the restore says: %s", said)
	}
	f.want("app-data", deleted, 0)

	var versions map[string]int
	must(t, f.any().ExportDurableKeys(t.Context(), "app", large, func(key *client.DurableState) error {
		versions = versionsOf(key.Values)
		return nil
	}))
	if len(versions) != 1 || versions["new"] != items {
		t.Errorf("the large key has these versions of its items: %v", versions)
	}
	if left := f.cli("set-aside", "diff", "app-data", "-o", "name"); strings.TrimSpace(left) != "" {
		t.Errorf("these keys still differ: %s", left)
	}
}

// importLarge replaces a durable key by items of a version.
func (f *lostKeys) importLarge(key, version string, items int) {
	values := map[string]any{}
	for item := range items {
		values[fmt.Sprintf("item%05d", item)] = map[string]string{"v": version, "pad": strings.Repeat("x", itemBytes)}
	}
	line, err := json.Marshal(map[string]any{"key": key, "values": values})
	must(f.t, err)

	path := filepath.Join(f.t.TempDir(), "key.jsonl")
	must(f.t, os.WriteFile(path, line, 0o600))
	f.cli("durable", "import", "app", "--file", path, "--overwrite")
}

func TestLostKeysAreNotReportedAfterOneRevertedDiskOrAPowerCut(t *testing.T) {
	f := startLostKeys(t, 3)
	for round, reverted := range [][]*node{nil, f.nodes[:1]} {
		f.takeImages(reverted...)
		f.raiseAll(2 + round)
		f.cutPower()
		f.startAll()
		f.awaitVerdicts()

		for _, keyspace := range lostKeyspaces {
			for key := range lostKeyCount {
				f.want(keyspace, key, 2+round)
			}
			must(t, f.lacksLoss(keyspace))
		}
	}
}
