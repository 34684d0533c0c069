//go:build linux

package apps_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	// rollouts is the number of deploys and rollbacks of each database.
	rollouts = 20
	// commitPause is the time between two commits of one connection.
	commitPause = 50 * time.Millisecond
)

// isFull reports whether the long form of a test is asked for.
func isFull() bool { return tier.Includes(tier.Nightly) }

// TestShopPage runs the commands of docs/shop.md, except those for the database as a container.
func TestShopPage(t *testing.T) {
	skipUnlessSelected(t, "shop")
	s := startShop(t)
	s.deployShop()
	s.followPage()
}

// TestShop runs the whole page, and then takes both databases through faults while clients commit.
func TestShop(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipUnlessSelected(t, "shop")
	s := startShop(t)
	go s.watcher.run(s.ctx)

	for _, phase := range []struct {
		name string
		run  func()
	}{
		{"the first apply", s.deployShop},
		{"the rest of the page", s.followPage},
		{"the database as a container", s.deployContainerDatabase},
		{"the start of the clients", s.startClients},
		{"deploys and rollbacks", s.rollOutDatabases},
		{"agent restarts", s.restartAgents},
		{"power cuts", s.powerCuts},
		{"partitions", s.partitions},
		{"moves with kills", s.moveWithKills},
		{"the application", s.checkApplication},
	} {
		began := time.Now()
		phase.run()
		for _, d := range s.databases {
			d.check()
		}
		t.Logf("%s took %s", phase.name, time.Since(began).Round(time.Second))
	}

	for _, d := range s.databases {
		t.Logf("%s has all %d committed rows", d.group, len(d.ledger.committed()))
		d.plantViolations()
	}

	if refused := s.host.Outside.Refused(); len(refused) > 0 {
		t.Errorf("the nodes tried to reach %q", refused)
	}
	s.reportSkips()
}

// startClients also puts both volumes on one node, so that each fault of that node hits both.
func (s *shop) startClients() {
	s.paceline("cron create web often --at '* * * * *' -- manage.py nightly_report")

	db := s.openDatabase("db", commitPause)
	s.databases = append(s.databases, db)
	if !s.hasDocker {
		return
	}

	container := s.openDatabase("container-db", commitPause)
	s.databases = append(s.databases, container)
	if container.holder() != db.holder() {
		s.paceline("volume move container-db/data " + db.holder().name)
	}
}

func (s *shop) rollOutDatabases() {
	failures := make([]error, len(s.databases))

	var wg sync.WaitGroup
	for k, d := range s.databases {
		wg.Go(func() { failures[k] = d.rollOut() })
	}
	wg.Wait()

	must(s.t, errors.Join(failures...))
}

// rollOut makes every third rollout a rollback.
func (d *database) rollOut() error {
	for k := 1; k <= rollouts; k++ {
		command := "paceline group rollback " + d.group
		if k%3 != 0 {
			command = d.nextDeploy()
		}

		if err := errors.Join(d.replaceServer(command), d.checkNoInstanceFailed()); err != nil {
			return err
		}
	}
	return nil
}

func (s *shop) serverPIDs() (pids []int) {
	for _, d := range s.databases {
		pids = append(pids, d.pid())
	}
	return pids
}

// expectServers waits until the databases serve through some nodes, and expects their servers to be those of before.
func (s *shop) expectServers(before []int, when string, through ...*node) {
	s.t.Helper()
	for _, d := range s.databases {
		d.awaitCommits(through...)
	}

	if now := s.serverPIDs(); !slices.Equal(before, now) {
		s.t.Fatalf("%s, the servers %v were replaced by %v", when, before, now)
	}
}

func (s *shop) restartAgents() {
	holder, pids := s.databases[0].holder(), s.serverPIDs()

	s.interrupt(s.stopGracefully, nil, holder)
	s.expectServers(pids, "after a restart of the agent", s.nodes...)

	s.interrupt(s.crash, func() {
		s.awaitDown(holder)
		s.expectServers(pids, "without the agent", s.nodesBut(holder)...)
	}, holder)
	s.expectServers(pids, "after the agent's return", s.nodes...)
}

func (s *shop) powerCuts() {
	holder := s.databases[0].holder()
	awaitDatabases := func() {
		for _, d := range s.databases {
			d.awaitCommits(s.nodes...)
		}
	}

	s.interrupt(s.cutPower, func() { s.expectWaiting(holder) }, holder)
	awaitDatabases()

	s.interrupt(s.cutPower, nil, holder)
	awaitDatabases()

	s.interrupt(s.cutPower, nil, s.nodes...)
}

// expectWaiting checks that the databases wait for their node, until the web servers that it had run elsewhere.
func (s *shop) expectWaiting(holder *node) {
	s.awaitDown(holder)
	s.sh(s.throughOthers(holder) + "paceline apply -f examples/shop/shop.yaml --wait=2m")

	status := s.sh(s.throughOthers(holder) + "paceline status || true")
	for _, d := range s.databases {
		s.expectOutput(status, d.group+"/data")

		if pids := findServers()[d.system]; len(pids) > 0 {
			s.t.Fatalf("%s has the servers %v although its node is off", d.group, pids)
		}
	}
}

// partitions puts the volumes on the minority side. The last time, the majority wants a new version.
func (s *shop) partitions() {
	holder, pids := s.databases[0].holder(), s.serverPIDs()

	for _, deploys := range []bool{false, true} {
		heal, err := s.partition(holder)
		if err != nil {
			s.skipped = append(s.skipped, fmt.Sprint("the partitions: ", err))
			return
		}
		s.awaitDown(holder)

		for _, d := range s.databases {
			if deploys {
				s.sh(s.throughOthers(holder) + d.nextDeploy() + " --detach")
			}
		}
		s.expectServers(pids, "in the partition", holder)

		heal()
		s.awaitNode(holder, 0)
		s.incarnations[holder] = s.incarnation(holder)
		if !deploys {
			s.expectServers(pids, "after the partition", s.nodes...)
		}
	}

	for k, d := range s.databases {
		s.paceline("rollout status " + d.group + " --watch")
		if d.pid() == pids[k] {
			s.t.Fatalf("%s: the deploy during the partition has not replaced the server", d.group)
		}
	}
}

// checkApplication orders through every node, and waits for the worker and for a scheduled run.
func (s *shop) checkApplication() {
	for _, n := range s.nodes {
		s.eventually("an order through "+n.name, func() error {
			_, err := s.request(n, "https://shop.example.com/orders -d item=cup")
			return err
		})
	}

	s.eventually("the worker and the cron", func() error {
		out, err := s.request(s.nodes[0], "https://shop.example.com/")
		if err != nil {
			return err
		}

		var summary struct{ Orders, Shipped, Reports int }
		must(s.t, json.Unmarshal([]byte(out), &summary))
		if summary.Orders <= len(s.nodes) || summary.Shipped != summary.Orders || summary.Reports < 2 { // the page made one of each
			return errors.New(out)
		}
		return nil
	})
}

// plantViolations breaks each promise, and expects its check to fail.
func (d *database) plantViolations() {
	d.query(fmt.Sprint("DELETE FROM ledger WHERE id = ", d.ledger.committed()[0].Row))
	if d.checkRows() == nil {
		d.t.Errorf("%s: a deleted row was not missed", d.group)
	}

	copies := d.volume().Copies
	retired := slices.IndexFunc(copies, func(c client.VolumeCopy) bool { return c.State == client.CopyRetired && c.Directory != "" })
	if retired < 0 {
		d.t.Fatalf("%s: the moves have left no retired copy: %+v", d.group, copies)
	}

	planted := filepath.Join(d.dir, "planted-"+d.group)
	d.sh(fmt.Sprintf("cp -a %s %s; rm -f %[2]s/main/postmaster.pid", copies[retired].Directory, planted))
	second := d.startByHand(planted, byHandPort)
	d.awaitViolation("a second server", func() error { return d.watcher.check(d.system) })
	d.stopByHand(second)

	d.sh(d.nextDeploy() + " --env CLUSTER_NAME=empty")
	d.awaitViolation("an empty database", d.ledger.checkOneDatabase)
}

// byHandPort is outside the ranges of instances and internal services.
const byHandPort = 15432

func (d *database) awaitViolation(what string, check func() error) {
	d.eventually(d.group+": the report of "+what, func() error {
		if check() == nil {
			return errors.New("the check passes")
		}
		return nil
	})
}
