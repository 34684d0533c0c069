//go:build linux

package apps_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// nobody is the default user of instances.
const nobody = 65534

// database is one of the shop's PostgreSQL groups, with its clients.
type database struct {
	*shop
	group  string
	system string // its identifier, which all copies of its volume have
	ledger *rowLedger
	deploy int // counts them
}

// openDatabase creates the ledger's table, and starts a client at the proxy of every node.
func (s *shop) openDatabase(group string, pause time.Duration) *database {
	d := &database{shop: s, group: group}
	d.system = d.query("SELECT system_identifier FROM pg_control_system()")
	d.query("CREATE TABLE ledger (id bigint PRIMARY KEY)")

	g, err := s.api.GetGroup(s.ctx, group, strong)
	must(s.t, err)
	d.ledger = s.startLedger(group, pause, g.Service.Internal.Port, s.addresses(ipOf)...)

	d.awaitCommits(s.nodes...)
	return d
}

func ipOf(n *node) string { return n.ip }

// startLedger runs testdata/ledger_client.py until stopClients, or the end of the test.
func (s *shop) startLedger(name string, pause time.Duration, port int, hosts ...string) *rowLedger {
	output, stdout, err := os.Pipe()
	must(s.t, err)

	args := []string{"testdata/ledger_client.py", fmt.Sprint(pause.Seconds()), strconv.Itoa(port)}
	cmd := exec.Command("/usr/bin/python3", append(args, hosts...)...)
	cmd.Env = []string{"PGPASSWORD=" + s.password}
	cmd.Stdout = stdout
	s.clients = append(s.clients, s.start(name+"-client", cmd))
	must(s.t, stdout.Close())

	ledger := newRowLedger()
	go readEntries(output, ledger)
	return ledger
}

func (s *shop) stopClients() {
	for _, p := range s.clients {
		must(s.t, p.Signal(syscall.SIGKILL))
		must(s.t, p.Wait(patience))
	}
	s.clients = nil
}

func readEntries(output io.ReadCloser, ledger *rowLedger) {
	defer output.Close() //nolint:errcheck // only read

	for lines := json.NewDecoder(output); ; {
		var e entry
		if lines.Decode(&e) != nil {
			return
		}
		ledger.add(e)
	}
}

// tryQuery passes SQL to psql in the instance, on standard input.
func (d *database) tryQuery(sql string) (string, error) {
	out, err := d.shell(fmt.Sprintf("paceline exec -i %s -- psql -qAt -v ON_ERROR_STOP=1 <<'END'\n%s\nEND", d.group, sql))
	return strings.TrimSpace(out), err
}

func (d *database) query(sql string) string {
	d.t.Helper()
	out, err := d.tryQuery(sql)
	must(d.t, err)
	return out
}

// awaitCommits waits until a row has been committed through each of some nodes, after now.
func (d *database) awaitCommits(through ...*node) {
	d.t.Helper()
	since := time.Now()
	for _, n := range through {
		d.eventually(d.group+" to commit through "+n.name, func() error {
			must(d.t, d.ledger.checkOneDatabase()) // another database has no table, so the wait would be in vain
			return d.ledger.checkCommitsSince(since, n.ip)
		})
	}
}

// checkRows compares the table with the ledger.
func (d *database) checkRows() error {
	commits := d.ledger.committed() // first, so that none is newer than the table

	var out string
	d.eventually("the rows of "+d.group, func() (err error) {
		out, err = d.tryQuery("SELECT id FROM ledger")
		return err
	})

	stored := map[int64]bool{}
	for text := range strings.FieldsSeq(out) {
		row, err := strconv.ParseInt(text, 10, 64)
		must(d.t, err)
		stored[row] = true
	}
	return checkNoRowLost(commits, stored)
}

// check waits until the database serves through every node, and checks all promises.
func (d *database) check() {
	d.t.Helper()
	d.awaitCommits(d.nodes...)

	err := errors.Join(d.checkRows(), d.ledger.checkOneDatabase(), checkServersTakeTurns(d.ledger.committed()), d.watcher.check(d.system))
	if err != nil {
		d.t.Fatalf("%s: %v", d.group, err)
	}
}

func (d *database) volume() *client.Volume {
	var v *client.Volume
	d.eventually("the volume of "+d.group, func() (err error) {
		v, err = d.api.GetVolume(d.ctx, d.group, "data", strong)
		return err
	})
	return v
}

// holder returns the node that has the volume.
func (d *database) holder() *node { return d.nodeNamed(d.volume().Node) }

// pid returns the process ID of the only server.
func (d *database) pid() int {
	d.t.Helper()
	var pids []int
	d.eventually("one server of "+d.group, func() error {
		pids = findServers()[d.system]
		if len(pids) != 1 {
			return fmt.Errorf("the servers are %v", pids)
		}
		return nil
	})
	return pids[0]
}

// nextDeploy returns a command that changes one variable.
func (d *database) nextDeploy() string {
	d.deploy++
	return fmt.Sprintf(`"$BINARY" deploy %s --env DEPLOY=%d --bake 0s`, d.group, d.deploy)
}

// replaceServer runs a command after which another server must commit.
func (d *database) replaceServer(command string) error {
	before := findServers()[d.system]
	_, err := d.shell(command)
	if err != nil {
		return err
	}

	since := time.Now()
	err = poll(d.ctx, patience, func() error { return d.ledger.checkCommitsSince(since, d.addresses(ipOf)...) })
	if err == nil && slices.Equal(before, findServers()[d.system]) {
		return fmt.Errorf("%s left the server %v running", command, before)
	}
	return err
}

// checkNoInstanceFailed also finds a second server that PostgreSQL's own lock has refused.
func (d *database) checkNoInstanceFailed() error {
	list, err := d.api.GroupInstances(d.ctx, d.group, strong)
	if err != nil {
		return err
	}

	for _, i := range list.Items {
		if i.State == fsm.Failed {
			return fmt.Errorf("%s: instance %s failed: %s", d.group, i.ID, i.Reason)
		}
	}
	return nil
}

// startByHand runs the example's start script without Paceline, on a directory and a port of the first node's address.
func (s *shop) startByHand(volume string, port int) *harness.Process {
	cmd := exec.Command(filepath.Join(s.dir, "examples/shop/postgres/start"))
	cmd.Dir = "/"
	cmd.Env = []string{"DATA_VOLUME=" + volume, "PACELINE_SECRETS=" + s.secretsDir(), "PACELINE_ADDRESS=" + s.nodes[0].ip, "PORT=" + strconv.Itoa(port)}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	return s.start("by-hand", cmd)
}

// stopByHand shuts such a server down.
func (s *shop) stopByHand(p *harness.Process) {
	must(s.t, p.Signal(syscall.SIGINT))
	must(s.t, p.Wait(patience))
}

// secretsDir has the password for a server that is started by hand.
func (s *shop) secretsDir() string {
	dir := filepath.Join(s.dir, "secrets")
	must(s.t, os.MkdirAll(dir, 0o755))
	must(s.t, os.WriteFile(filepath.Join(dir, "password"), []byte(s.password), 0o644))
	return dir
}
