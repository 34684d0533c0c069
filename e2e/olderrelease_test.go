//go:build linux

package e2e_test

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// TestOlderReleaseIsRefused tries to upgrade a secured cluster of 0.8.0 node by node, in place and by a restart. Both are
// refused without harm. Then it stops all nodes, as the errors advise, and upgrades the cluster while one machine is dead.
func TestOlderReleaseIsRefused(t *testing.T) {
	t.Parallel()
	from, err := release.Find("0.8.0")
	must(t, err)
	old := releaseBinary(t, from)

	f := newReleaseFleet(t, from, 3)
	s := &installation{fleet: f.fleet, t: t, files: f.path("files")}
	f.mustRun(old, "keygen cluster.key")
	for _, n := range f.nodes {
		n.binary = s.copyFile(n.name+"/paceline", old)
		s.start(n)
	}
	f.whole()
	f.reachesLevel(from.Level)

	keyspaces := []string{"early", "late"}
	settle := func() {
		f.whole()
		for _, name := range keyspaces {
			f.settled(name, len(f.nodes))
		}
	}
	for _, name := range keyspaces {
		f.mustRun(old, "keyspace create "+name+" --shards 4")
	}
	settle()
	f.putCanaries("early")
	f.mustRun(old, "template put web --command @sample")
	token := wordWith(t, "pl_", f.mustRun(old, "token create ci --role viewer"))

	first := f.nodes[0]
	s.reinstall(first)
	s.refusesOldClusterInPlace(first)
	first.term()
	first.refusesOldMembers()

	s.copyFile(first.name+"/paceline", old)
	s.start(first)
	settle()
	f.expectCanaries("early")

	survivors, dead := f.nodes[:2], f.nodes[2]
	dead.term()
	f.putCanaries("late")
	stopTogether(survivors)
	for _, n := range survivors {
		f.startNew(n)
	}

	f.reachesLevel(fsm.OldestLevel)
	for _, n := range survivors {
		eventually(t, settleDeadline, n.name+" is ready", n.ready)
	}
	for _, name := range keyspaces {
		f.expectCanaries(name)
	}
	f.mustRun(present(), "template get web --token "+token)
	f.reachesLevel(fsm.OldestLevel) // still, because the dead node may return with an older release

	f.startNew(dead)
	settle()
	f.reachesNewestLevel()
	for _, name := range keyspaces {
		f.expectCanaries(name)
		dead.wantAllCopies(name, "0", "canary")
	}
}

// refusesOldClusterInPlace expects an upgrade in place to fail with the way forward, and the node to go on in its process.
func (s *installation) refusesOldClusterInPlace(n *node) {
	s.t.Helper()
	s.refuses(n, 1, fmt.Sprintf("the cluster is below feature level %d; upgrade every node to %s", fsm.OldestLevel, fsm.OldestRelease))

	s.whole()
	if !n.runs() {
		s.t.Fatalf("the process of %s has ended", n.name)
	}
}

// refusesOldMembers starts a stopped node, and expects it to exit with the way forward and to leave its stored data alone.
func (n *node) refusesOldMembers() {
	t := n.f.t
	t.Helper()
	before := n.storedFiles()

	n.start()
	if n.gone() == 0 {
		t.Errorf("%s has exited without an error", n.name)
	}
	n.says("cannot share a cluster with")
	n.says("stop all nodes, then start them all with this version")

	after := n.storedFiles()
	for path, hash := range before {
		if after[path] != hash {
			t.Errorf("the refused start has changed or removed %s", path)
		}
	}
	for path := range after {
		if _, existed := before[path]; !existed {
			t.Errorf("the refused start has created %s", path)
		}
	}
}

// writtenAtEachStart are the parts of a data directory that a start of any release may write, also one that fails.
// It cuts an unfinished tail off the audit trail, and may renew a certificate or save a rotated key.
var writtenAtEachStart = []string{"incarnation", "admin.json", "audit", "keys"}

// storedFiles returns the hash of every other file in the data directory of a stopped node, by its path.
func (n *node) storedFiles() map[string][sha256.Size]byte {
	t := n.f.t
	t.Helper()
	dir := os.DirFS(n.dir)
	hashes := map[string][sha256.Size]byte{}
	must(t, fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		part, _, _ := strings.Cut(path, "/")
		if err != nil || !entry.Type().IsRegular() || slices.Contains(writtenAtEachStart, part) {
			return err
		}

		content, err := fs.ReadFile(dir, path)
		hashes[path] = sha256.Sum256(content)
		return err
	}))

	for _, pattern := range []string{"raft/cluster.json", "raft/wal/*.seg", "store/*.seg"} {
		if found, _ := fs.Glob(dir, pattern); len(found) == 0 { // the patterns are valid
			t.Fatalf("%s has no %s to compare", n.name, pattern)
		}
	}
	return hashes
}
