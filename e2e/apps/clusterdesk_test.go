//go:build linux

package apps_test

import (
	"os"
	"strings"
	"testing"
)

// desk is the user's computer. It has Paceline and an SSH key, and is the only machine at which a test types commands.
type desk struct{ *server }

func (p *provider) newDesk(t *testing.T) desk {
	d := desk{p.rent(t, "desk")[0]}
	must(t, d.Upload(p.binary, "/usr/local/bin/paceline", 0o755))
	d.run(t, "ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519")
	return d
}

// admit lets the user log in to servers as root, and has the user's ssh know their keys. It returns their SSH targets.
func (d desk) admit(t *testing.T, servers ...*server) string {
	var targets []string
	for _, m := range servers {
		must(t, m.Upload(d.Path("/root/.ssh/id_ed25519.pub"), "/root/.ssh/authorized_keys", 0o600))
		key, err := os.ReadFile(m.Path("/etc/ssh/ssh_host_ed25519_key.pub"))
		must(t, err)

		d.run(t, "echo '%s %s' >>.ssh/known_hosts", m.IP, strings.TrimSpace(string(key)))
		targets = append(targets, "root@"+m.IP)
	}
	return strings.Join(targets, " ")
}

// types runs commands that must succeed, and logs and returns all that they print.
func (d desk) types(t *testing.T, commands string) string {
	t.Helper()
	out := d.run(t, "exec 2>&1\n%s", commands)
	t.Logf("$ %s\n%s", commands, out)
	return out
}

// wantCluster checks that a login's cluster is healthy, and has exactly the nodes of some servers.
func (d desk) wantCluster(t *testing.T, name string, servers []*server) {
	t.Helper()
	var want []string
	for _, m := range servers {
		want = append(want, m.Name+" ready")
		m.run(t, "systemctl is-enabled paceline; systemctl is-active paceline paceline-firewall wg-quick@paceline0")
		m.run(t, "test $(wg show paceline0 peers | wc -l) = %d", len(servers)-1)
	}

	d.await(t, `export PACELINE_CLUSTER=%s
		paceline node list | tee /dev/stderr | awk 'NR > 1 { print $1, / ready / ? "ready" : "unready" }' | sort | diff - <(echo '%s')
		paceline status --check`, name, strings.Join(want, "\n"))
}
