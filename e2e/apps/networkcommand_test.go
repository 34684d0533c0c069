//go:build linux

package apps_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// machineState prints what setup changes, and undo must restore.
const machineState = `nft --stateless list ruleset; ls /sys/class/net; find /etc/paceline /etc/systemd/system /etc/wireguard ! -type d | sort`

// TestNetworkCommand gives two machines with public addresses a private network. The third one is an outsider.
func TestNetworkCommand(t *testing.T) {
	skipUnlessSelected(t, "private")
	for _, program := range []string{"nft", "wg-quick", "wireguard-go", "/usr/bin/python3"} {
		tier.RequireProgram(t, program)
	}

	h := startHosts(interruptible(t), t)
	a, b, outsider := h.all[0], h.all[1], h.all[2]
	for k, m := range h.all {
		m.run(t, fmt.Sprintf("ip address add 203.0.113.%d/24 dev eth0; mkdir -p /run/systemd/system", k+1))
	}

	// Root listens on 22 and, like an SSH server that has moved, on 22222. Two instances listen on 0.0.0.0.
	a.run(t, `nft add table inet users
		serve() { setpriv --reuid "$1" /usr/bin/python3 -m http.server --directory /usr "$2" >/dev/null 2>&1 </dev/null & }
		cd /; serve root 22; serve root 22222; serve paceline 9000; serve paceline 20001
		for port in 22 22222 9000 20001; do curl -fs -o /dev/null --retry 60 --retry-delay 1 --retry-connrefused 127.0.0.1:$port; done`)
	const all, own = "22 9000 20001 22222", "22 22222"
	outsider.wantPorts(t, "203.0.113.1", all)
	before := a.run(t, machineState)

	printed := regexp.MustCompile(`sudo paceline network setup .*`)
	command := "sudo paceline network setup 203.0.113.1 203.0.113.2"
	for _, m := range []*host{a, b, a} {
		command = printed.FindString(m.run(t, command))
	}

	var status privatenet.Status
	must(t, json.Unmarshal([]byte(a.run(t, "paceline network setup -o json")), &status))
	private := status.PrivateAddress.String()
	b.run(t, "curl -fs -o /dev/null --connect-timeout 2 --retry 30 --retry-delay 1 "+private+":22") // until the handshake
	outsider.run(t, "ip route add "+private+" via 203.0.113.1")
	wantNetwork := func() {
		t.Helper()
		b.wantPorts(t, private, all)
		outsider.wantPorts(t, "203.0.113.1", own)
		outsider.wantPorts(t, private, "")
	}
	wantNetwork()

	a.run(t, "nft delete table inet paceline")
	a.run(t, command)
	wantNetwork()

	a.run(t, "paceline network remove 203.0.113.2")
	b.wantPorts(t, "203.0.113.1", own)
	b.wantPorts(t, private, "")

	a.run(t, "paceline network undo; paceline network undo")
	if after := a.run(t, machineState); after != before {
		t.Errorf("after undo:\n%s\nbefore setup:\n%s", after, before)
	}
	outsider.wantPorts(t, "203.0.113.1", all)
}

// wantPorts checks at which of the test's ports of an address the host gets a response.
func (m *host) wantPorts(t *testing.T, address, want string) {
	t.Helper()
	out := m.run(t, "for port in 22 9000 20001 22222; do if curl -fs -o /dev/null --connect-timeout 2 "+address+":$port; then echo $port; fi; done")
	if got := strings.Join(strings.Fields(out), " "); got != want {
		t.Errorf("%s reaches the ports %q of %s, want %q", m.name, got, address, want)
	}
}
