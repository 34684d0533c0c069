//go:build linux

package apps_test

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

var faultRounds = flag.Int("rounds", 3, "how often TestReplicatedPostgres loses each machine in each way")

var patroniRecipe = setRecipe{example: "patroni", heading: "PostgreSQL", image: "patroni", project: "shop", set: "db"}

// patroniSet is examples/patroni, with clients that write through the application on every host.
type patroniSet struct {
	*replicatedSet
	writers *rowWriters
}

func TestReplicatedPostgres(t *testing.T) {
	s := startReplicatedSet(t, patroniRecipe)
	p := &patroniSet{replicatedSet: s, writers: startRowWriters(t, s.hosts)}
	p.checkRows(t)

	p.phase(t, "authentication", p.refuseAnonymousClients)
	p.phase(t, "deploy", func(t *testing.T) { p.expectPromotions(t, 1, func() { p.deployNextVersion(t) }) })
	p.phase(t, "secret", p.rotatePassword)
	p.phase(t, "crashing", p.deployCrashingVersion)
	p.phase(t, "lagging", p.deployLaggingVersion)
	p.phase(t, "drain", p.drainAndRebootEach)
	p.phase(t, "abandon", func(t *testing.T) { p.expectPromotions(t, 1, func() { p.abandonPrimary(t) }) })
	p.phase(t, "restore", p.restore)
	p.phase(t, "survivor", p.continueFromOneReplica)
	for _, fault := range machineFaults {
		p.phase(t, fault.name, func(t *testing.T) { p.loseEachMachine(t, fault) })
	}
	p.phase(t, "planted", p.plantViolations)
}

// refuseAnonymousClients calls PostgreSQL, Patroni's API and etcd of another member without a password or certificate.
func (p *patroniSet) refuseAnonymousClients(t *testing.T) {
	p.run(t, `paceline exec shop-db1 -- sh -c 'psql -w -h db2 -c "" 2>&1 | grep "no password supplied" &&
		curl -s -o /dev/null -w "%{http_code}" -X POST http://db2:8008/reload | grep 401 &&
		! curl -sk -m 5 https://db2:2381/version && ! curl -sk -m 5 https://db2:2380/version'`)
}

// sql runs a statement on the primary.
func (p *patroniSet) sql(t *testing.T, statement string) (out string) {
	t.Helper()
	p.await(t, statement, func() (err error) {
		out, err = p.try(`paceline exec shop-db1 -- sql -Atc "` + statement + `" app`)
		return err
	})
	return out
}

// timeline is PostgreSQL's own count of promotions.
func (p *patroniSet) timeline(t *testing.T) int {
	t.Helper()
	number, err := strconv.ParseInt(p.sql(t, "SELECT pg_walfile_name(pg_current_wal_lsn())")[:8], 16, 0)
	must(t, err)
	return int(number)
}

// awaitWrites waits until every client on these hosts has ended its request, and has had a later one acknowledged.
func (p *patroniSet) awaitWrites(t *testing.T, on ...*host) {
	t.Helper()
	since := time.Now()
	p.await(t, "writes", func() error { return p.writers.checkCommitsSince(since, writerNames(on...)...) })
}

func (p *patroniSet) findLostRows(t *testing.T) error {
	t.Helper()
	commits := p.writers.committed()

	stored := map[int64]bool{}
	for line := range strings.FieldsSeq(p.sql(t, "SELECT n FROM numbers")) {
		row, err := strconv.ParseInt(line, 10, 64)
		must(t, err)
		stored[row] = true
	}
	return checkNoRowLost(commits, stored)
}

func (p *patroniSet) checkRows(t *testing.T) {
	t.Helper()
	p.settle(t)
	p.awaitWrites(t, p.hosts.all...)
	must(t, p.findLostRows(t))
}

// expectPromotions calls operate, checks the rows, and counts the changes of primary.
func (p *patroniSet) expectPromotions(t *testing.T, want int, operate func()) {
	t.Helper()
	before, began := p.timeline(t), time.Now()
	operate()
	p.checkRows(t)

	if got := p.timeline(t) - before; got != want {
		t.Errorf("the primary changed %d times, want %d", got, want)
	}
	t.Logf("%d rows so far; the longest pause of a client was %.1fs", len(p.writers.committed()), longestPause(p.writers.committed(), began).Seconds())
}

func (p *patroniSet) rotatePassword(t *testing.T) {
	rotate := func() { p.run(t, pageBlock(t, "Change a password")) }
	p.expectPromotions(t, 1, func() { p.inTurns(t, func() { p.replaceAll(t, rotate) }) })
}

// deployCrashingVersion gives Patroni an address on which it cannot listen.
func (p *patroniSet) deployCrashingVersion(t *testing.T) {
	p.expectOneMemberHit(t, 0, func() {
		if out, err := p.apply(t, "PATRONI_RESTAPI_LISTEN: nowhere", "--wait"); err == nil {
			t.Errorf("the apply succeeded:\n%s", out)
		}
	})
}

// deployLaggingVersion makes a replica insist on TLS, which the primary lacks. It is healthy, and never catches up.
// The old file then makes a further version, which is a deploy of all members.
func (p *patroniSet) deployLaggingVersion(t *testing.T) {
	p.expectOneMemberHit(t, 1, func() {
		_, err := p.apply(t, "PATRONI_REPLICATION_SSLMODE: require", "")
		must(t, err)
		p.await(t, "a member that waits for the updated one", func() error {
			_, err := p.try("for k in 1 2 3; do paceline group status shop-db$k; done | grep 'has not passed its catch-up check'")
			return err
		})

		_, err = p.apply(t, "", "--wait")
		must(t, err)
	})
}

// expectOneMemberHit expects that the first version which deploy starts runs in one member only.
func (p *patroniSet) expectOneMemberHit(t *testing.T, promotions int, deploy func()) {
	before, err := p.instances()
	must(t, err)
	p.expectPromotions(t, promotions, func() { p.inTurns(t, deploy) })

	launched, err := p.instances()
	must(t, err)
	launched = slices.DeleteFunc(launched, func(i fsm.Instance) bool {
		return slices.ContainsFunc(before, func(old fsm.Instance) bool { return old.ID == i.ID })
	})
	if len(launched) == 0 {
		t.Fatal("the bad version was never launched")
	}

	// IDs sort by time, and the members' templates have the same history, so their version numbers agree.
	first := slices.MinFunc(launched, func(a, b fsm.Instance) int { return strings.Compare(a.ID, b.ID) })
	for _, i := range launched {
		if i.Version == first.Version && i.Group != first.Group {
			t.Errorf("the bad version reached %s and %s", first.Group, i.Group)
		}
	}
}

func (p *patroniSet) drainAndRebootEach(t *testing.T) {
	for _, m := range p.hosts.all {
		promotions := 0
		if p.settle(t).Node == m.name {
			promotions = 1
		}

		p.desk = p.hostsBeside(m)[0]
		p.expectPromotions(t, promotions, func() {
			p.inTurns(t, func() {
				p.run(t, "paceline node drain "+m.name+" --wait")
				p.without(t, m, powerLoss, func() { p.awaitWrites(t, p.hostsBeside(m)...) })
				p.run(t, "paceline node undrain "+m.name)
			})
		})
	}
}

func (p *patroniSet) restore(t *testing.T) {
	began := time.Now()
	saved := p.saveBackup(t)
	p.awaitWrites(t, p.hosts.all...)

	p.restoreBackup(t, saved)
	if p.findLostRows(t) == nil {
		t.Error("the restored database has the rows that were written after the backup")
	}

	p.writers.forgetSince(began)
	p.checkRows(t)
}

// continueFromOneReplica deletes the data of the other two members.
func (p *patroniSet) continueFromOneReplica(t *testing.T) {
	began := time.Now()
	primary := p.settle(t)
	members, err := p.working()
	must(t, err)
	survivor := members[slices.IndexFunc(members, func(i fsm.Instance) bool { return i.ID != primary.ID })]

	p.run(t, p.asFirstMember(`for name in db2 db3; do paceline group delete shop-$name --wait=3m; paceline volume delete shop-$name/$name --yes; done`, survivor))
	_, err = p.apply(t, "", "")
	must(t, err)
	p.await(t, "empty members that refuse to found a database", func() error {
		_, err := p.try(p.asFirstMember("for name in db2 db3; do paceline logs shop-$name | grep 'waiting until the other members'; done", survivor))
		return err
	})

	p.run(t, p.asFirstMember(pageBlock(t, "If two members are lost"), survivor))
	p.writers.forgetSince(began)
	p.checkRows(t)
}

// loseEachMachine takes the primary's machine next, unless this round has had it. Every other victim also leads Raft.
func (p *patroniSet) loseEachMachine(t *testing.T, fault machineFault) {
	for round := range *faultRounds {
		left := slices.Clone(p.hosts.all)
		for turn := range len(left) {
			primary := p.hostOf(p.settle(t))
			k := max(0, slices.Index(left, primary))
			victim := left[k]
			left = slices.Delete(left, k, k+1)

			leader := victim
			if (round+turn)%2 == 1 {
				leader = p.hostsBeside(victim)[0]
			}
			p.makeLeader(t, leader)

			t.Logf("round %d: losing %s; the primary is on %s, and %s leads Raft", round+1, victim.name, primary.name, leader.name)
			p.loseMachine(t, victim, fault, victim == primary)
		}
	}
}

func (p *patroniSet) makeLeader(t *testing.T, m *host) {
	p.await(t, m.name+" to lead", func() error {
		_, err := p.try(fmt.Sprintf(`paceline cluster status -o json | grep '"leader": *"%[1]s"' || paceline cluster transfer-leadership %[1]s`, m.name))
		return err
	})
}

// loseMachine keeps the machine away until all clients on the other two write again.
func (p *patroniSet) loseMachine(t *testing.T, victim *host, fault machineFault, hasPrimary bool) {
	began := time.Now()
	survivors := p.hostsBeside(victim)

	p.without(t, victim, fault, func() {
		if hasPrimary {
			successor := p.awaitSuccessor(t, victim)
			p.awaitWrites(t, survivors...)
			p.reportPromotion(t, successor, began, survivors)
			return
		}

		p.awaitDown(t, victim)
		p.awaitWrites(t, survivors...)
		t.Logf("the longest pause on the other machines was %.1fs", longestPause(p.writers.committedOn(survivors), began).Seconds())
	})
	p.checkRows(t)
}

// reportPromotion logs how long after Patroni's promotion the last client on the other machines wrote again.
func (p *patroniSet) reportPromotion(t *testing.T, successor fsm.Instance, lostAt time.Time, survivors []*host) {
	log := p.run(t, "paceline logs "+successor.Group+" --tail 2000")
	lines := regexp.MustCompile(`(\S+ \S+) INFO: promoted self to leader`).FindAllStringSubmatch(log, -1)
	if len(lines) == 0 {
		t.Fatalf("%s serves, but has logged no promotion:\n%s", successor.Group, log)
	}
	promotedAt, err := time.Parse(time.DateTime, lines[len(lines)-1][1])
	must(t, err)

	waits := map[string]float64{}
	for _, e := range slices.Backward(p.writers.committedOn(survivors)) {
		if wait := e.At - unixSeconds(promotedAt); wait > 0 {
			waits[e.Host] = wait
		}
	}

	longest := 0.0
	for _, wait := range waits {
		longest = max(longest, wait)
	}
	t.Logf("Patroni promoted %s after %.1fs, and all clients wrote again %.1fs later", successor.Group, promotedAt.Sub(lostAt).Seconds(), longest)
}

// plantViolations deletes a row and stops two members by hand. The checks must notice both.
func (p *patroniSet) plantViolations(t *testing.T) {
	p.sql(t, fmt.Sprint("DELETE FROM numbers WHERE n = ", p.writers.committed()[0].Row))
	if p.findLostRows(t) == nil {
		t.Error("the ledger does not notice a lost row")
	}

	members, err := p.working()
	must(t, err)
	fewest := p.fewestWorking(func() {
		p.run(t, fmt.Sprintf("paceline instance stop %s; paceline instance stop %s --wait", members[0].ID, members[1].ID))
		p.settle(t)
	})
	if fewest > 1 {
		t.Errorf("two members were stopped, but at the lowest point %d worked", fewest)
	}
}
