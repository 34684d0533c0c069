//go:build linux

package apps_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var shopKeyspaces = map[string]string{"carts": "--shards 64", "locks": "--shards 16 --in-memory", "views": "--shards 16 --replication multi"}

const shopKeys = 500

// TestShopBackup destroys all machines of the shop, restores its scheduled backup onto new ones, and compares every key.
// TestRecipesAreRestored checks the rows of its database.
func TestShopBackup(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipUnlessSelected(t, "shop")
	vault := t.TempDir()
	s := startShop(t, "--backup-dir", vault)
	s.deployShop()
	s.fillShop()

	keys := s.allKeys()
	s.paceline("cluster recovery-key recovery.key")
	file := s.saveBySchedule(vault)
	t.Log(s.sh("paceline backup verify " + file + " --recovery-key-file recovery.key"))

	s.replaceMachines()
	report := s.sh("paceline backup restore " + file + " --recovery-key-file recovery.key")
	t.Log(report)
	s.expectOutput(report, "volume/db", "cron web/nightly is paused", "backup schedule leap is paused")

	if got := s.allKeys(); !slices.Equal(got, keys) {
		t.Fatalf("there are %d keys, which differ from the %d before", len(got), len(keys))
	}

	// Every node serves the old certificate, and the sequence of orders continues.
	for _, n := range s.nodes {
		s.eventually("the shop at "+n.name, func() error {
			_, err := s.request(n, "https://shop.example.com/")
			return err
		})
	}
	out, err := s.request(s.nodes[0], "https://shop.example.com/orders -d item=saucer")
	must(t, err)
	s.expectOutput(out, `{"order": 4}`)
	s.awaitShipped(4)

	// The comparison can fail.
	s.paceline("kv put carts/planted v")
	if slices.Equal(s.allKeys(), keys) {
		t.Error("a new key went unnoticed")
	}
}

func (s *shop) fillShop() {
	s.eventually("the shop", func() error {
		_, err := s.request(s.nodes[0], "https://shop.example.com/")
		return err
	})
	for _, item := range []string{"teapot", "cup", "tea"} {
		_, err := s.request(s.nodes[0], "https://shop.example.com/orders -d item="+item)
		must(s.t, err)
	}
	s.awaitShipped(3)

	var lines strings.Builder
	for n := range shopKeys {
		item := client.ExportedKey{BinaryKey: fmt.Appendf(nil, "\xff%d", n)}
		item.Value = fmt.Sprint("value ", n)
		if n%2 == 0 {
			item.ExpiresAt = time.Now().Add(time.Hour)
		}
		must(s.t, json.NewEncoder(&lines).Encode(item))
	}
	must(s.t, os.WriteFile(filepath.Join(s.dir, "keys.jsonl"), []byte(lines.String()), 0o600))

	for name, flags := range shopKeyspaces {
		s.paceline("keyspace create " + name + " " + flags)
		s.paceline("kv import " + name + " --overwrite -f keys.jsonl")
	}
	s.eventually("all keys", func() error {
		if keys := len(s.allKeys()); keys != shopKeys*len(shopKeyspaces) {
			return fmt.Errorf("there are %d", keys)
		}
		return nil
	})
}

func (s *shop) awaitShipped(orders int) {
	s.eventually("the worker", func() error {
		out, err := s.request(s.nodes[0], "https://shop.example.com/")
		if err == nil && !strings.Contains(out, fmt.Sprintf(`"shipped": %d`, orders)) {
			return fmt.Errorf("the shop says %s", out)
		}
		return err
	})
}

// allKeys returns every key with its value, revision and expiry.
func (s *shop) allKeys() (keys []string) {
	for name := range shopKeyspaces {
		for line := range strings.Lines(s.sh("paceline kv export " + name)) {
			if !strings.HasPrefix(line, `{"export"`) {
				keys = append(keys, name+line)
			}
		}
	}

	slices.Sort(keys)
	return keys
}

// saveBySchedule returns the file of a schedule, whose time does not come.
func (s *shop) saveBySchedule(dir string) (file string) {
	s.paceline("backup schedule set leap --at '0 3 29 2 *' --dir " + dir)
	s.paceline("backup schedule run leap")
	return strings.TrimSpace(s.sh("find " + dir + " -type f -name '*.backup' | sort | sed -n 1p"))
}

// replaceMachines cuts the power of all nodes, erases their disks, and starts a new cluster at other addresses.
func (s *shop) replaceMachines() {
	for _, n := range s.nodes {
		if n.process.Running() {
			s.cutPower(n)
		}
	}

	for _, n := range s.nodes {
		must(s.t, exec.Command("rm", "-rf", filepath.Join(s.dir, n.name)).Run())

		old := n.ip
		n.ip = harness.FreeIP(s.t)
		for k, flag := range n.flags {
			n.flags[k] = strings.Replace(flag, old, n.ip, 1)
		}
	}
	must(s.t, os.RemoveAll(filepath.Join(s.dir, "home"))) // with the cluster key

	s.api = s.clientOf(s.nodes...)
	s.startNodes()
}
