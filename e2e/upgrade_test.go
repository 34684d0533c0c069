//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// runningRelease starts three nodes of a release.
func runningRelease(t *testing.T, from release.Release) *releaseFleet {
	bin := releaseBinary(t, from)

	// With the timers of lan, a node that a busy machine restarts slowly would be declared down.
	f := newReleaseFleet(t, from, 3, "--profile", "wan")
	f.nodes[1].argv = append(f.nodes[1].argv, "--raft-log-store", "wal")
	f.nodes[2].argv = append(f.nodes[2].argv, "--raft-log-store", "boltdb")
	f.startOld(bin)
	return f
}

// replace restarts a node with a release's binary, or with "" for the one under test.
func (f *releaseFleet) replace(n *node, bin string, traffic *upgradeTraffic) {
	f.t.Helper()
	f.noMismatch()
	traffic.without(n)
	n.term()
	traffic.flows()

	n.binary = bin
	n.start()
	f.whole()
	f.keyspacesSettled()
	if f.hasDurableKeys() {
		f.settled("timers-data", len(f.nodes))
		f.converged("timers")
		f.settled("turns-data", len(f.nodes))
		f.converged("turns")
		f.taskGroupsSettled()
		f.listsSettled()
	}
	traffic.without(nil)
}

// TestRollingUpgrade replaces the latest release node by node, under traffic. While one node and while
// two are new, an old and a new one each lead, and the cluster is changed through both.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	f := runningRelease(t, release.Latest())
	inv := f.fill(false) // the new binary replays the release's whole log
	f.startChurn()
	traffic := f.startTraffic(inv)

	for k, n := range f.nodes {
		f.replace(n, "", traffic)
		if k == len(f.nodes)-1 {
			break
		}
		// The old leader comes last, so that the next node is stopped while it leads.
		for _, leader := range []*node{n, f.nodes[k+1]} {
			f.lead(leader)
			f.churn(fmt.Sprintf("%d-%s", k, leader.name), n, f.nodes[k+1])
			traffic.flows()
		}
		f.digestsMatch(n)
	}

	f.reachesNewestLevel()
	f.converged("churn")
	traffic.flows()
	traffic.finish()
	f.checkUpgraded(inv, inMemory)
}

// TestHeldUpgradeRollsBack upgrades the latest release with its level held, has the new binary write
// every kind of data, and returns to the release node by node, under traffic.
func TestHeldUpgradeRollsBack(t *testing.T) {
	full(t)
	t.Parallel()
	f := runningRelease(t, release.Latest())
	for _, n := range f.nodes {
		n.term()
		n.under = []string{"env", fmt.Sprint("PACELINE_HOLD_FEATURE_LEVEL=", f.from.Level)} // also on the way back
		f.startNew(n)
		f.whole()
	}

	inv := f.fill(true)
	f.startChurn()
	want := fmt.Sprintf("feature level %d is held by n1, n2", f.from.Level)
	if out := f.mustRun(present(), "status"); !strings.Contains(out, want) {
		t.Errorf("the status lacks %q:\n%s", want, out)
	}

	traffic := f.startTraffic(inv)
	f.replace(f.nodes[0], f.old, traffic)
	f.lead(f.nodes[1])
	f.churn("held", f.nodes[1], f.nodes[0])
	f.digestsMatch(f.nodes[1])
	f.replace(f.nodes[1], f.old, traffic)
	f.replace(f.nodes[2], f.old, traffic)

	f.converged("churn")
	traffic.flows()
	traffic.finish()
	f.checkUpgraded(inv, inMemory)
	f.verifiesBackups(f.old)
}

// TestStopAllUpgrade stops every node of each release, and starts the new binary on the release's Raft snapshots.
// Then it restores the release's backup, into that cluster and into a new one.
func TestStopAllUpgrade(t *testing.T) {
	full(t)
	t.Parallel()
	for _, from := range release.List() {
		t.Run(from.Name(), func(t *testing.T) {
			t.Parallel()
			upgradeAllAtOnce(t, runningRelease(t, from))
		})
	}
}

func upgradeAllAtOnce(t *testing.T, f *releaseFleet) {
	inv := f.fill(true)
	f.noMismatch()
	stopTogether(f.nodes)
	for _, n := range f.nodes { // each waits to hear from another, so none is awaited before all have started
		f.startNew(n)
	}
	f.whole()
	f.reachesNewestLevel()
	f.keyspacesSettled()
	f.checkUpgraded(inv, whileRunning)

	f.mustRun(present(), "template delete late")
	f.mustRun(present(), "policy delete web busy")
	f.mustRun(present(), "session data delete carts late")
	f.mustRun(present(), "cluster snapshot restore backup.snapshot --yes")
	f.compare(inv, onDisk, "revision")
	f.servesSessions(inv)
	f.noMismatch()

	restoreIntoNewCluster(t, f, inv).servesSessions(inv)
}

// stopTogether shuts nodes down gracefully, at the same moment.
func stopTogether(nodes []*node) {
	for _, n := range nodes {
		n.signal(syscall.SIGTERM)
	}
	for _, n := range nodes {
		n.gone()
	}
}

// restoreIntoNewCluster ends a fleet, and gives its backup to a new one of the binary under test.
func restoreIntoNewCluster(t *testing.T, old *releaseFleet, inv *inventory) *releaseFleet {
	old.shutDown()
	f := newReleaseFleet(t, old.from, len(old.nodes))
	restore := "cluster snapshot restore --yes " + old.path("backup.snapshot")
	if f.secured() {
		f.mustRun(present(), "keygen cluster.key")
		restore += " --recovery-key-file " + old.path("recovery.key")
	}
	f.startAll()
	f.whole()

	f.mustRun(present(), restore)
	f.compare(inv, inBackup, "revision")
	f.converged("web")
	if f.secured() {
		f.mustRun(present(), "artifact upload "+old.path("bin/tool")) // a backup has no files
		f.launchesWithSecret()
	}
	return f
}

// checkUpgraded makes the checks that end every upgrade.
func (f *releaseFleet) checkUpgraded(inv *inventory, survived durability) {
	f.t.Helper()
	f.compare(inv, survived)
	for _, was := range inv.Cookies {
		is, err := f.nodes[0].browse("web", was.Cookie)
		if err != nil || is.Instance != was.Instance {
			f.t.Errorf("a session of %s is at %q: %v", was.Instance, is.Instance, err)
		}
	}

	f.redeploy()
	f.digestsMatch(f.nodes[0]) // which also gives the leader time to do what it should not
	f.compare(inv, survived, "revision", "updatedAt")
	f.keepsProcesses(inv)

	f.stillHonours(inv)
	if f.secured() {
		f.mustRun(present(), "audit verify")
		f.keepsHistory()
		f.launchesWithSecret()
	}
}

// servesSessions checks that a restored cluster has the backup's session data, and serves its cookies.
func (f *releaseFleet) servesSessions(inv *inventory) {
	f.t.Helper()
	for _, n := range f.nodes {
		answer, err := n.call(http.MethodGet, "/v1/groups/carts/sessions/late/data?consistency=stale", "")
		if err != nil || string(answer.Body) != "last" {
			f.t.Errorf("session data at %s: %v, %v", n.name, answer, err)
		}
		eventually(f.t, settleDeadline, "a response through "+n.name, func() error {
			_, err := n.browse("web", inv.Cookies[0].Cookie)
			return err
		})
	}
}

// lead makes a node the leader.
func (f *releaseFleet) lead(n *node) {
	f.t.Helper()
	eventually(f.t, settleDeadline, n.name+" as the leader", func() error {
		if f.leader() == n {
			return nil
		}
		_, err := f.invoke(invocation{bin: f.old, line: "cluster transfer-leadership " + n.name})
		return errors.Join(errors.New("another node leads"), err)
	})
}

func (f *releaseFleet) putChurn(n *node, verb, version string) {
	f.t.Helper()
	f.mustInvoke(invocation{
		bin: f.old, line: "template " + f.verb(verb) + " churn -f - -e " + n.api(),
		input: "name: churn\ndriver: process\ncommand: '@sample'\nenvironment: {VERSION: v" + version + "}\n" + tolerantCheck,
	})
}

func (f *releaseFleet) startChurn() {
	f.t.Helper()
	f.putChurn(f.nodes[0], "create", "0")
	f.mustRun(f.old, "group create churn --template churn --min 1 --max 4 --route --host churn")
	f.mustRun(f.old, "group update churn --bake 1ms")
	f.converged("churn")
	for _, n := range f.nodes {
		eventually(f.t, settleDeadline, "routing by "+n.name, func() error {
			_, err := n.browse("churn", "")
			return err
		})
	}
}

// churn rolls out a version and scales a group while versions are mixed, and sends commands that
// are refused. Each has an idempotency key, so that every node stores its own text of the error.
func (f *releaseFleet) churn(round string, upgraded, old *node) {
	f.t.Helper()
	f.putChurn(upgraded, "update", round)
	f.mustRun(f.old, "group update churn --template churn -e "+old.api())
	f.mustRun(present(), "group scale churn 2 -e "+old.api())
	eventually(f.t, 2*settleDeadline, "two healthy instances", func() error {
		active := f.active("churn")
		if len(active) != 2 || active[0].Health != fsm.Healthy || active[1].Health != fsm.Healthy {
			return fmt.Errorf("the instances are %+v", active)
		}
		return nil
	})
	f.mustRun(f.old, "group scale churn 1 -e "+upgraded.api())

	eventually(f.t, 2*settleDeadline, "one healthy instance of the new version", func() error {
		tmpl, err := f.any().GetTemplate(f.t.Context(), "churn")
		if err != nil {
			return err
		}
		active := f.active("churn")
		if len(active) != 1 || active[0].Health != fsm.Healthy || active[0].Version != tmpl.Version {
			return fmt.Errorf("the instances are %+v", active)
		}
		return nil
	})

	for _, n := range []*node{upgraded, old} {
		for k, r := range refusals {
			key := client.WithIdempotencyKey(fmt.Sprintf("refused-%s-%s-%d", round, n.name, k))
			if _, err := n.call(r.method, r.path, r.body, key); client.CodeOf(err) != r.want {
				f.t.Errorf("%s %s at %s: got %v, want %s", r.method, r.path, n.name, err, r.want)
			}
		}
	}
	s, err := upgraded.state()
	must(f.t, err)
	stored := 0
	for id, r := range s.Requests.All() {
		if r.Err != nil && strings.Contains(id, "refused-"+round) {
			stored++
		}
	}
	if stored == 0 {
		f.t.Error("no refusal is in the replicated state, so none is compared")
	}
	f.t.Logf("round %s: a new version, two changes of size, %d stored refusals", round, stored)
}

type refusal struct {
	method, path, body string
	want               fsm.Kind
}

var refusals = []refusal{
	{http.MethodDelete, "/v1/templates/web", "", fsm.Conflict},
	{http.MethodDelete, "/v1/templates/gone", "", fsm.NotFound},
	{http.MethodDelete, "/v1/groups/gone", "", fsm.NotFound},
	{http.MethodDelete, "/v1/groups/web/policies/gone", "", fsm.NotFound},
	{http.MethodPost, "/v1/groups/churn/scale", `{"desired":99}`, fsm.Invalid},
	{http.MethodPut, "/v1/groups/orphan", `{"template":"gone","minSize":0,"maxSize":1}`, fsm.NotFound},
	{http.MethodPut, "/v1/groups/twin", `{"template":"web","minSize":0,"maxSize":1,"service":{"hosts":["web"]}}`, fsm.Conflict},
	{http.MethodDelete, "/v1/secrets/password", "", fsm.Conflict},
	{http.MethodPost, "/v1/groups/web/rollback", "{}", fsm.Conflict},
	{http.MethodPost, "/v1/groups/web/pause", "{}", fsm.Conflict},
	{http.MethodPut, "/v1/keyspaces/regions", `{"shards":32}`, fsm.Invalid},
}

// digestsMatch waits until an upgraded node has compared its state with those of all others, in a
// comparison that began after the call, and found them equal.
func (f *releaseFleet) digestsMatch(n *node) {
	f.t.Helper()
	f.whole()
	before, err := n.digestCounter("digest_matches_total")
	must(f.t, err)

	tick := time.NewTicker(500 * time.Millisecond) // all metrics are too much to read without a pause
	defer tick.Stop()
	eventually(f.t, 2*settleDeadline, "equal digests", func() error {
		<-tick.C
		f.noMismatch()
		now, err := n.digestCounter("digest_matches_total")
		if err == nil && now < before+2 { // the first may have begun earlier
			err = fmt.Errorf("%s has made %v comparisons", n.name, now-before)
		}
		return err
	})

	var old []string
	for _, other := range f.nodes {
		if other.isOld() {
			old = append(old, other.name)
		}
	}
	f.t.Logf("%s has compared its digest with all nodes %v times, 0 mismatches; old nodes: %v", n.name, before+2, old)
}

// noMismatch ends the test if a node has seen a different digest, or healed, since it started.
func (f *releaseFleet) noMismatch() {
	f.t.Helper()
	for _, n := range f.nodes {
		for _, name := range []string{"digest_mismatches_total", "heals_total"} {
			count, err := n.digestCounter(name)
			must(f.t, err)
			if count > 0 {
				f.t.Fatalf("%s has %s %v", n.name, name, count)
			}
		}
	}
}

// digestCounter reads a metric of the cluster.
func (n *node) digestCounter(name string) (float64, error) {
	return n.metricValue("paceline_cluster_" + name)
}

// metricValue reads a metric by its name and labels. It sends the node's own token, which a secured cluster needs.
func (n *node) metricValue(name string) (value float64, err error) {
	answer, err := n.call(http.MethodGet, "/metrics", "")
	if err != nil {
		return 0, err
	}
	_, rest, found := strings.Cut(string(answer.Body), "\n"+name+" ")
	if !found {
		return 0, fmt.Errorf("%s has no metric %s", n.name, name)
	}
	_, err = fmt.Sscan(rest, &value)
	return value, err
}
