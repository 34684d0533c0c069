//go:build linux

package e2e_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// TestRecoveryProcedure loses three of five nodes and runs the commands of "Recover from a lost quorum"
// as the manual prints them. Every key that had a replica on a survivor must be readable afterwards,
// and every other key after the import.
func TestRecoveryProcedure(t *testing.T) {
	full(t)
	steps := recoverySteps(t)
	stop, inspect, force, rejoin, listNodes, recoverKeyspace := steps[0], steps[1], steps[2], steps[3], steps[4], steps[5]
	removeNode, check, importKeys := steps[6], steps[7], steps[8]

	f := running(t, 5, "--dead-node-grace", "24h") // however long the test is paused below
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 64, Replicas: 3})
	survivors, lost := slices.Clone(f.nodes[:2]), f.nodes[2:]
	replicas := writeAndLocateKeys(t, f, 200)
	export := survivors[0].follow("paceline kv export orders 2>/dev/null")
	must(t, os.WriteFile(filepath.Join(f.dir, "orders.jsonl"), []byte(export), 0o600))
	for _, n := range lost {
		n.kill()
	}

	lastIndex := map[*node]int{}
	for _, n := range survivors {
		n.follow(stop)
	}
	for _, n := range survivors {
		m := regexp.MustCompile(`up to index (\d+)`).FindStringSubmatch(n.follow(inspect))
		if m == nil {
			t.Fatalf("%q does not print the last index", inspect)
		}
		lastIndex[n], _ = strconv.Atoi(m[1])
	}

	slices.SortStableFunc(survivors, func(a, b *node) int { return lastIndex[b] - lastIndex[a] })
	first, second := survivors[0], survivors[1]
	first.follow(force)
	second.follow(rejoin)
	eventually(t, settleDeadline, "the second survivor rejoining", second.fresh)

	// The lost nodes are declared down after a minute, which passes while the serial tests run.
	t.Parallel()
	eventually(t, time.Minute+2*settleDeadline, "the lost nodes listed as down", func() error {
		if out := first.follow(listNodes); strings.Count(out, " down ") != len(lost) {
			time.Sleep(time.Second) //archtest:ok each look starts a process
			return fmt.Errorf("the list is\n%s", out)
		}
		return nil
	})
	recovered := first.follow(recoverKeyspace)

	onlyOnSecond, lostKeys := 0, 0
	for key, nodes := range replicas {
		if !slices.Contains(nodes, first.name) && !slices.Contains(nodes, second.name) {
			lostKeys++
			continue
		}
		if !slices.Contains(nodes, first.name) {
			onlyOnSecond++
		}

		value, _, err := first.cli().GetKey(t.Context(), "orders", key)
		if err != nil || string(value) != key {
			t.Fatalf("%s had replicas on %v, and is now %q: %v", key, nodes, value, err)
		}
	}
	if onlyOnSecond == 0 {
		t.Errorf("no key depended on the data directory of %s, so its loss would go unnoticed", second.name)
	}
	if !strings.Contains(recovered, "recovered 64 shards") || (lostKeys > 0 && !strings.Contains(recovered, "came back EMPTY")) {
		t.Errorf("%d keys were lost, and the recovery printed: %s", lostKeys, recovered)
	}

	for _, n := range lost {
		first.follow(strings.Replace(removeNode, "n3", n.name, 1))
	}

	// The two survivors are enough for writes, so the test adds no replacements.
	eventually(t, settleDeadline, "two replicas of every shard", func() error {
		for _, key := range append(slices.Collect(maps.Keys(replicas)), "recovery-test") {
			shard, err := first.cli().LookupKey(t.Context(), "orders", key)
			if err != nil {
				return err
			}
			if len(shard.InSync) < 2 {
				return fmt.Errorf("%s is in sync on %v", key, shard.InSync)
			}
		}
		return nil
	})
	first.follow(check)

	first.follow(importKeys)
	for key := range replicas {
		value, _, err := first.cli().GetKey(t.Context(), "orders", key)
		if err != nil || string(value) != key {
			t.Fatalf("%s is %q after the import: %v", key, value, err)
		}
	}
}

// TestKeyspaceRecoverTooEarly recovers a keyspace while a node that leads some of its shards is
// unreachable but still listed as ready. That is an error, not a recovery of 0 shards.
func TestKeyspaceRecoverTooEarly(t *testing.T) {
	t.Parallel()
	full(t)
	f := running(t, 3)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16, Replicas: 1})
	for _, n := range f.nodes {
		n.kill()
	}

	// A node that a new leader has never seen is declared down only after a minute.
	first, second, lost := f.nodes[0], f.nodes[1], f.nodes[2]
	first.start()
	second.start()
	eventually(t, settleDeadline, "a quorum", first.fresh)

	out, code := paceline(t.Context(), "-e", first.api(), "keyspace", "recover", "orders", "--accept-loss")
	if code != 5 || !strings.Contains(out, lost.name) || !strings.Contains(out, "wait until") {
		t.Errorf("exit status %d: %s", code, out)
	}
}

// recoverySteps returns the commands of each step of the procedure.
func recoverySteps(t *testing.T) []string {
	t.Helper()
	raw, err := os.ReadFile("../docs/backup-and-recovery.md")
	must(t, err)
	_, section, _ := strings.Cut(string(raw), "## Recover from a lost quorum\n")
	section, _, _ = strings.Cut(section, "\n## ")

	var steps []string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?) *```").FindAllStringSubmatch(section, -1) {
		steps = append(steps, block[1])
	}
	if len(steps) != 9 {
		t.Fatalf("the procedure has %d blocks of commands, and this test knows 9", len(steps))
	}
	return steps
}

// writeAndLocateKeys writes keys whose values are their names, and returns the nodes that hold each.
func writeAndLocateKeys(t *testing.T, f *fleet, count int) map[string][]string {
	t.Helper()
	replicas := map[string][]string{}
	for i := range count {
		key := fmt.Sprint("k", i)
		_, err := f.any().PutKey(t.Context(), "orders", key, []byte(key), 0)
		must(t, err)
	}

	f.settled("orders", len(f.nodes))
	for i := range count {
		key := fmt.Sprint("k", i)
		shard, err := f.any().LookupKey(t.Context(), "orders", key)
		must(t, err)
		replicas[key] = shard.InSync
	}
	return replicas
}

// follow runs commands of the manual on the node's machine, with its name and data directory in
// place of the manual's, and returns their output. The test stands in for systemd.
func (n *node) follow(commands string) string {
	t := n.f.t
	t.Helper()
	bin, err := filepath.Abs(os.Getenv(binEnv))
	must(t, err)
	here := strings.NewReplacer("/var/lib/paceline", n.dir, "--name n1", "--name "+n.name)

	var output strings.Builder
	for line := range strings.Lines(commands) {
		line = strings.TrimSpace(line)
		switch line {
		case "systemctl stop paceline":
			n.term()
		case "systemctl start paceline":
			n.start()
		default:
			cmd := exec.CommandContext(t.Context(), "sh", "-c", `paceline() { "$0" "$@"; }; `+here.Replace(line), bin)
			cmd.Dir = n.f.dir
			cmd.Env = append(environment(), "PACELINE_ENDPOINTS="+n.api())
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s on %s: %v\n%s", line, n.name, err, out)
			}
			output.Write(out)
		}
	}
	return output.String()
}
