//go:build linux

package apps_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// errorPrefix begins an error of the CLI, which follows its progress.
const errorPrefix = "\npaceline: "

// killPoint is a moment of `cluster create`: when it has printed a text, or when a server has a file.
type killPoint struct {
	name, text string
	server     int
	file       string
}

var killPoints = []killPoint{
	{name: "checks", text: ": checking"},
	{name: "upload", server: 0, file: "/usr/local/bin/paceline.new.part"},
	{name: "probe", text: "checking that the machines reach each other"},
	{name: "claim", server: 0, file: "/etc/paceline/machine.json"},
	{name: "packages", server: 1, file: "/usr/bin/python3.11"},
	{name: "network", server: 0, file: "/etc/paceline/network.json"},
	{name: "first node", server: 0, file: "/etc/paceline/paceline.env"},
	{name: "login", text: "saving the login"},
	{name: "recovery key", text: "saving the recovery key"},
	{name: "join", server: 1, file: "/etc/paceline/paceline.env"},
}

// TestClusterCreateIsResumed kills `cluster create` once on each of ten sets of new servers, and runs it again.
func TestClusterCreateIsResumed(t *testing.T) {
	skipUnlessSelected(t, "cluster")
	p := startProvider(t)
	d := p.newDesk(t)

	for k, point := range killPoints {
		t.Run(point.name, func(t *testing.T) {
			t.Parallel()
			name := fmt.Sprint("c", k)
			servers := p.rent(t, name+"n1", name+"n2", name+"n3")
			t.Cleanup(func() { must(t, inParallel(servers, func(m *server) error { return m.PowerOff(p.ctx) })) })
			create := "paceline cluster create " + name + " --no-docker " + d.admit(t, servers...)

			// Every other kill spares the connections, so that the step under way continues beside the second run.
			log := "/root/" + name + ".log"
			d.run(t, "systemd-run --unit %s -p User=root -p KillMode=process -p StandardOutput=append:%s %s", name, log, create)
			must(t, harness.Poll(p.ctx, scriptPatience, 10*time.Millisecond, func() error { return point.check(d.Path(log), servers) }))
			d.run(t, "systemctl kill --signal KILL --kill-whom %s %s", []string{"all", "main"}[k%2], name)
			d.await(t, "systemctl is-failed %s", name)
			d.types(t, "cat "+log+"; systemctl show -p Result "+name+" | grep =signal")

			out := d.types(t, create)
			d.wantCluster(t, name, servers)
			keys := strings.Fields(d.run(t, "ls $PWD/.config/paceline/logins/%s.*recovery-key", name))
			if len(keys) != 1 || !strings.Contains(out, keys[0]) {
				t.Errorf("the desk has the recovery keys %q, want the one that the second run names", keys)
			}
			onAll(t, servers, "test ! -e /usr/local/bin/paceline.new; if grep plj1- /etc/paceline/paceline.env; then exit 1; fi")
		})
	}
}

// check returns nil once the point is reached, or once the command has failed, which the test finds out after the kill.
func (k killPoint) check(log string, servers []*server) error {
	text, _ := os.ReadFile(log) // it is missing until the command starts
	if strings.Contains(string(text), errorPrefix) {
		return nil
	}

	if k.file != "" {
		_, err := os.Lstat(servers[k.server].Path(k.file))
		return err
	}
	if !strings.Contains(string(text), k.text) {
		return errors.New("it has printed only:\n" + string(text))
	}
	return nil
}

// serverState prints what `cluster create` changes on a server. It leaves out the data of a node that runs.
const serverState = `find /etc /usr/local /var/lib/dpkg/status ! -type d -printf '%p %s %T@\n' | sort
	ls /var/lib /sys/class/net; systemctl show -p MainPID paceline`

// TestClusterCreateRefuses makes the last of three servers unfit in one way after the other.
func TestClusterCreateRefuses(t *testing.T) {
	skipUnlessSelected(t, "cluster")
	p := startProvider(t)
	servers := p.rent(t, "n1", "n2", "n3")
	d := p.newDesk(t)
	create := "paceline cluster create production --no-docker " + d.admit(t, servers...)
	last := servers[2]

	for _, c := range []struct {
		name string
		// spoil and repair run on the last server, and atDesk runs between them.
		spoil, repair, atDesk string
		want                  string
	}{{
		name:   "changed host key",
		spoil:  "mv /etc/ssh/ssh_host_* .; ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key; systemctl restart ssh",
		repair: "mv ssh_host_* /etc/ssh; systemctl restart ssh",
		want:   "host key has changed",
	}, {
		name:   "unsupported platform",
		spoil:  `printf '#!/bin/sh\n/bin/uname "$@" | sed "s/$(/bin/uname -m)/riscv64/"' | install /dev/stdin /usr/local/bin/uname`,
		repair: "rm /usr/local/bin/uname",
		want:   "riscv64",
	}, {
		name:   "platform without a binary",
		spoil:  `printf '#!/bin/sh\n/bin/uname "$@" | sed "s/$(/bin/uname -m)/armv7l/"' | install /dev/stdin /usr/local/bin/uname`,
		repair: "rm /usr/local/bin/uname",
		want:   "make dist PLATFORMS=linux/arm",
	}, {
		name:   "closed port",
		spoil:  aptInstall + "nftables; nft 'add table inet own; add chain inet own input { type filter hook input priority 0; udp dport 51820 drop; }'",
		repair: "nft delete table inet own",
		want:   "51820",
	}, {
		name:   "another cluster",
		atDesk: "paceline cluster create staging --no-docker root@" + last.IP,
		want:   "another cluster, staging",
	}} {
		t.Run(c.name, func(t *testing.T) {
			last.run(t, "%s", c.spoil)
			defer last.run(t, "%s", c.repair)
			d.run(t, "%s", c.atDesk)

			before := statesOf(t, servers)
			out := d.types(t, "if "+create+"; then exit 1; fi; test ! -e .config/paceline/logins/production.json")
			if strings.Count(out, errorPrefix) != 1 || !strings.Contains(out, c.want) || !strings.Contains(out, "nothing was changed") {
				t.Errorf("want one error with %q, which says that nothing was changed", c.want)
			}

			for k, after := range statesOf(t, servers) {
				if after != before[k] {
					t.Errorf("%s has changed from:\n%s\nto:\n%s", servers[k].Name, before[k], after)
				}
			}
		})
	}
}

func statesOf(t *testing.T, servers []*server) (states []string) {
	for _, m := range servers {
		states = append(states, m.run(t, "%s", serverState))
	}
	return states
}
