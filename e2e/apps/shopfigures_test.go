//go:build linux

package apps_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	// benchPause is the time between two commits, and so the resolution of the figures.
	benchPause = 10 * time.Millisecond

	benchRestarts = 7
	benchMoves    = 3
)

// fillGiB adds a table of 1 GiB, and leaves PostgreSQL no reason to write to it again.
const fillGiB = `CREATE UNLOGGED TABLE ballast (filler text);
ALTER TABLE ballast ALTER filler SET STORAGE PLAIN;
INSERT INTO ballast SELECT repeat(md5(n::text), 250) FROM generate_series(1, 131072) n;
VACUUM (FREEZE, ANALYZE) ballast;
CHECKPOINT;`

// TestVolumeFigures prints how long clients of PostgreSQL cannot commit. It asserts no time.
func TestVolumeFigures(t *testing.T) {
	tier.Require(t, tier.Bench)

	s := startShop(t, "--profile", "lan")
	s.deployShop()
	s.sh("cd examples/shop; touch dump.sql; paceline group delete web --wait; paceline group delete worker --wait")

	table := "| PostgreSQL as | its own stop and start | deploy | beyond its own | move of 1 GiB | beyond a deploy | elections in the moves |\n" +
		"|---|---|---|---|---|---|---|\n"
	table += s.measure("a process", "db", s.processByHand())
	if s.hasDocker {
		s.deployImage()
		table += s.measure("a container", "container-db", s.containerByHand())
	}

	t.Logf("the longest pause between two commits: the median, and the maximum\n%s", table)
	s.reportSkips()
}

// byHand starts a server without Paceline, and returns a function that stops it.
type byHand func() (stop func())

func (s *shop) emptyVolume(name string) string {
	dir := filepath.Join(s.dir, name)
	must(s.t, os.Mkdir(dir, 0o700))
	must(s.t, os.Chown(dir, nobody, nobody))
	return dir
}

func (s *shop) processByHand() byHand {
	volume := s.emptyVolume("own-process")
	return func() func() {
		p := s.startByHand(volume, byHandPort)
		return func() { s.stopByHand(p) }
	}
}

// containerByHand replaces its container, as a new version must. Removing the old one is not timed.
func (s *shop) containerByHand() byHand {
	command := fmt.Sprintf("docker run -d --init --user %d:%[1]d --stop-signal INT -p %s:%d:5432 -v %s:/data -v %s:/secrets:ro "+
		"-e DATA_VOLUME=/data -e PACELINE_SECRETS=/secrets -e PACELINE_ADDRESS=0.0.0.0 -e PORT=5432 %s",
		nobody, s.nodes[0].ip, byHandPort, s.emptyVolume("own-container"), s.secretsDir(), s.image)

	return func() func() {
		id := strings.TrimSpace(s.sh(command))
		return func() { s.sh("docker stop -t 300 " + id) }
	}
}

// measure returns a row of the table.
func (s *shop) measure(title, group string, start byHand) string {
	own := s.measureByHand(start)

	d := s.openDatabase(group, benchPause)
	deploys := s.pauses(d.ledger, s.addresses(ipOf), benchRestarts, func() { s.sh(d.nextDeploy()) })

	d.query(fillGiB)
	s.sh(d.nextDeploy() + "; sync") // only a shutdown writes an unlogged table out
	term := s.term()
	moves := s.pauses(d.ledger, s.addresses(ipOf), benchMoves, func() {
		s.paceline(fmt.Sprintf("volume move %s/data %s", group, s.nodesBut(d.holder())[0].name))
	})
	elections := s.term() - term

	d.check()
	s.stopClients()
	return fmt.Sprintf("| %s | %s | %s | %.2f s | %s | %.2f s | %d |\n",
		title, own, deploys, deploys.median()-own.median(), moves, moves.median()-deploys.median(), elections)
}

// term returns the cluster's Raft term.
func (s *shop) term() uint64 {
	status, err := s.clientOf(s.leader()).Cluster(s.ctx)
	must(s.t, err)
	return status.Term
}

func (s *shop) measureByHand(start byHand) pauses {
	host := s.nodes[0].ip
	stop := start()
	s.eventually("the server that was started by hand", func() error {
		_, err := s.shell(fmt.Sprintf("PGPASSWORD=%s /usr/lib/postgresql/15/bin/psql -h %s -p %d -U shop -c 'CREATE TABLE ledger (id bigint PRIMARY KEY)'",
			s.password, host, byHandPort))
		return err
	})

	ledger := s.startLedger("by-hand", benchPause, byHandPort, host, host, host)
	measured := s.pauses(ledger, []string{host}, benchRestarts, func() {
		stop()
		stop = start()
	})

	s.stopClients()
	stop()
	return measured
}

// pauses are sorted.
type pauses []time.Duration

func (p pauses) median() float64 { return p[len(p)/2].Seconds() }

func (p pauses) String() string {
	return fmt.Sprintf("%.2f s, %.2f s", p.median(), p[len(p)-1].Seconds())
}

// pauses repeats an operation, and returns the longest pause between commits during each.
func (s *shop) pauses(ledger *rowLedger, hosts []string, repeats int, operate func()) (measured pauses) {
	awaitCommits := func() {
		since := time.Now()
		s.eventually("commits", func() error { return ledger.checkCommitsSince(since, hosts...) })
	}

	for range repeats {
		awaitCommits()
		began := time.Now()
		operate()
		awaitCommits()
		measured = append(measured, longestPause(ledger.committed(), began))
	}

	slices.Sort(measured)
	return measured
}
