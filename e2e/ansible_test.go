//go:build linux

package e2e_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// playbookDeadline is for one run on all machines, on a busy computer.
const playbookDeadline = 10 * time.Minute

// machinePython is the one that Ansible would find, after a search that takes time.
const machinePython = "/usr/bin/python3"

// playbook runs deploy/ansible/playbook.yml for some machines.
type playbook struct {
	t         *testing.T
	dir       string
	machines  []*machine
	variables []string // as in "name=value"
}

// run returns what ansible-playbook prints.
func (p *playbook) run(flags ...string) string {
	p.t.Helper()
	hosts := "[paceline]\n"
	for _, m := range p.machines {
		hosts += fmt.Sprintf("%s ansible_host=%s ansible_ssh_executable=%s\n", m.name, m.ip, m.ssh)
	}
	hosts += "[paceline:vars]\nansible_connection=ssh\nansible_ssh_transfer_method=piped\nansible_remote_tmp=/run/ansible\nansible_python_interpreter=" + machinePython + "\n"
	inventory := filepath.Join(p.dir, "inventory")
	must(p.t, os.WriteFile(inventory, []byte(hosts), 0o644))
	args := append([]string{"-i", "../deploy/ansible/inventory.example.yml", "-i", inventory, "../deploy/ansible/playbook.yml", "-e", "ansible_user=root"}, flags...)
	for _, v := range p.variables {
		args = append(args, "-e", v)
	}
	ctx, cancel := context.WithTimeout(p.t.Context(), playbookDeadline)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ansible-playbook", args...)
	cmd.Env = append(environment(), "HOME="+p.dir, "ANSIBLE_PIPELINING=1", "ANSIBLE_NOCOLOR=1")
	began := time.Now()
	out, err := cmd.CombinedOutput()
	if err != nil {
		p.t.Fatalf("ansible-playbook: %v: %s", err, out)
	}
	p.t.Logf("ansible-playbook took %s", time.Since(began).Round(time.Millisecond))
	return string(out)
}

// events returns what the services did since the last call, as in "n1 stop, n1 start".
func (p *playbook) events() string {
	p.t.Helper()
	file := filepath.Join(p.dir, "service-events")
	raw, err := os.ReadFile(file)
	must(p.t, err)
	must(p.t, os.Truncate(file, 0))
	return strings.ReplaceAll(strings.TrimSpace(string(raw)), "\n", ", ")
}

// joined waits until all machines are healthy members of one closed cluster with three voters.
func (p *playbook) joined() {
	p.t.Helper()
	eventually(p.t, settleDeadline, "a closed cluster with three voters", func() error {
		id := ""
		for _, m := range p.machines {
			out, err := m.run("paceline cluster status -o json")
			if err != nil {
				return err
			}
			var st client.ClusterStatus
			if err := json.Unmarshal([]byte(out), &st); err != nil {
				return err
			}
			if id == "" {
				id = st.ID
			}
			if st.ID != id || len(st.Members) != len(p.machines) || st.Quorum.Voters != 3 || st.Quorum.Healthy != 3 || len(st.Insecure) > 0 {
				return fmt.Errorf("%s sees %s", m.name, out)
			}
		}
		return nil
	})
}

// TestAnsible installs a cluster as deploy/ansible/README.md says, runs the playbook again,
// changes the binary while a client writes, changes a setting, replaces a machine and adds one.
func TestAnsible(t *testing.T) {
	full(t)
	needs(t, "ansible-playbook", "nsenter", machinePython)
	f := newFleet(t, 4)
	w := wire(t, f)
	bin, err := filepath.Abs(os.Getenv(binEnv))
	must(t, err)
	p := &playbook{t: t, dir: f.dir, variables: []string{"paceline_binary=" + bin}}
	for _, n := range f.nodes[:3] {
		p.machines = append(p.machines, boot(t, n))
	}

	if out := p.run("-vvv", "--diff"); strings.Contains(out, "plj1-") {
		t.Errorf("the invitation is printed: %s", out)
	}
	p.joined()
	for _, m := range p.machines {
		if out, err := m.run("grep -rl plj1- /etc/paceline /run /var/log"); err == nil {
			t.Errorf("%s keeps the invitation in %s", m.name, out)
		}
	}
	p.events()

	if out := p.run(); strings.Count(out, " changed=0 ") != 3 || p.events() != "" {
		t.Errorf("the second run changes something: %s", out)
	}

	stop := p.write()
	p.variables = p.serve(w, bin)
	p.run()
	stop()
	if got, want := p.events(), "n1 upgrade, n2 upgrade, n3 upgrade"; got != want {
		t.Errorf("a changed binary: %s, want %s", got, want)
	}
	p.joined()

	if out := p.run(); strings.Count(out, " changed=0 ") != 3 || p.events() != "" {
		t.Errorf("a run after the upgrade changes something: %s", out)
	}

	p.deploySlowOwners()
	p.variables = append(p.variables, "paceline_zone=z")
	p.run()
	p.wantHealthyOwners()
	if got, want := p.events(), "n1 stop, n1 start, n2 stop, n2 start, n3 stop, n3 start"; got != want {
		t.Errorf("a changed setting: %s, want %s", got, want)
	}
	p.joined()

	p.machines[2].halt()
	p.machines = append(p.machines[:2], boot(t, f.nodes[2]), boot(t, f.nodes[3]))
	p.run("--limit", "n3,n4")
	if got := p.events(); got != "n3 start, n4 start" && got != "n4 start, n3 start" {
		t.Errorf("two new machines: %s", got)
	}
	p.joined()
}

// deploySlowOwners gives each machine an owner of durable keys. One takes longer to become healthy than the playbook to end.
func (p *playbook) deploySlowOwners() {
	p.t.Helper()
	_, err := p.machines[0].run(`paceline apply --wait=5m -f - <<EOF
{kind: template, name: counter, command: '@sample', healthCheck: {type: tcp, interval: 1s, rise: 20, grace: 5m}}
---
{kind: group, name: counter, template: counter, minSize: 3, maxSize: 3, service: {` + durableRoute + `}}
EOF`)
	must(p.t, err)
}

func (p *playbook) wantHealthyOwners() {
	p.t.Helper()
	out, err := p.machines[len(p.machines)-1].run("paceline group status counter -o json")
	must(p.t, err)
	var st client.GroupStatus
	must(p.t, json.Unmarshal([]byte(out), &st))
	if st.Healthy < st.Desired {
		p.t.Errorf("the playbook has gone on with %d of %d healthy owners", st.Healthy, st.Desired)
	}
}

// write has a client of another computer write all the time. The returned function ends it.
func (p *playbook) write() (stop func()) {
	p.t.Helper()
	out, err := p.machines[0].run("paceline token create test --role admin -o json")
	must(p.t, err)
	var token client.NewToken
	must(p.t, json.Unmarshal([]byte(out), &token))
	cfg := client.Config{Token: token.Token, UserAgent: "paceline-e2e"}
	for _, m := range p.machines {
		cfg.Endpoints = append(cfg.Endpoints, "https://"+m.api())
	}
	c, err := client.New(cfg)
	must(p.t, err)
	ctx, cancel := context.WithCancel(p.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		n := 0
		for ; ctx.Err() == nil; n++ {
			if _, err := put(ctx, c, "beat", fmt.Sprint(n)); err != nil && ctx.Err() == nil {
				p.t.Errorf("a client sees an error: %v", err)
			}
			time.Sleep(pollPause) //archtest:ok the rhythm of the client
		}
		p.t.Logf("%d writes during the upgrade", n)
	}()
	return func() {
		cancel()
		<-done
		c.Close()
	}
}

// serve offers a changed binary for download, and returns the variables that name it.
func (p *playbook) serve(w *network, bin string) []string {
	p.t.Helper()
	raw, err := os.ReadFile(bin)
	must(p.t, err)
	raw = append(raw, "a new version"...) // the kernel does not read that far
	l, err := net.Listen("tcp", w.subnet+".254:0")
	must(p.t, err)
	s := &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) { _, _ = rw.Write(raw) })}
	go func() {
		if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			p.t.Errorf("the download: %v", err)
		}
	}()
	p.t.Cleanup(func() { _ = s.Close() })
	return []string{"paceline_url=http://" + l.Addr().String() + "/paceline", fmt.Sprintf("paceline_checksum=sha256:%x", sha256.Sum256(raw))}
}
