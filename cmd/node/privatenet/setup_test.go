package privatenet_test

import (
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/fsm"
)

// The keys are the test vectors of RFC 7748.
const (
	privateKeyA = "dwdtCnMYpX08FsFyUbJmRd9ML4frwJkqsXf7pR25LCo="
	keyA        = "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo="
	keyB        = "3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08="

	public  = "203.0.113.1 203.0.113.2"
	private = "10.0.0.1 10.0.0.2"

	keyFile      = "/etc/wireguard/paceline0.key"
	tunnelFile   = "/etc/wireguard/paceline0.conf"
	networkFile  = "/etc/paceline/network.json"
	firewallFile = "/etc/paceline/firewall.nft"
)

// newFirstMachine returns the first machine of a list, with key A.
func newFirstMachine(t *testing.T, list string) *machine {
	m := newMachine(t, strings.Fields(list)[0])
	m.write(keyFile, privateKeyA+"\n")
	return m
}

func TestBadMachinesAreRefused(t *testing.T) {
	for _, text := range []string{
		"", "n1.example.com", "127.0.0.1", "0.0.0.0", "224.0.0.1", "fe80::1", "2001:db8::1%eth0", "203.0.113.1:22", "203.0.113.0/24", "10.0.0.0/7", "0.0.0.0/0",
		"203.0.113.1=", "203.0.113.1=abc", "203.0.113.1=" + keyA + "\n", "10.0.0.0/24=" + keyA,
	} {
		if m, err := privatenet.ParseMachine(text); fsm.KindOf(err) != fsm.Invalid {
			t.Errorf("%q: got %v, %v", text, m, err)
		}
	}
}

// Nodes of different releases must derive the same addresses, so these values never change.
func TestTheFilesOfATunnel(t *testing.T) {
	m := newFirstMachine(t, public)
	m.outputs["ip -json address"] = `[{"ifname":"br-ex","addr_info":[{"local":"203.0.113.1"}]},{"ifname":"br-0123456789ab","addr_info":[]}]`
	m.addSocket("LISTEN", "[::]:22222", "[::]:*", "sshd", 0)
	m.setup("2001:db8::2=" + keyB + " 203.0.113.3 203.0.113.1")

	for name, want := range map[string]string{
		tunnelFile: `
[Interface]
Address = 10.213.252.175/16
ListenPort = 51820
PrivateKey = ` + privateKeyA + `

[Peer]
PublicKey = ` + keyB + `
Endpoint = [2001:db8::2]:51820
AllowedIPs = 10.213.60.215/32
PersistentKeepalive = 25
`,
		firewallFile: `}
add element inet paceline nodes4 { 203.0.113.1, 203.0.113.3 }
add element inet paceline nodes6 { 2001:db8::2 }
add element inet paceline subnet { 10.213.0.0/16 }
add element inet paceline instances4 { 10.213.252.175 }
add element inet paceline instance_ports { 20000-29999 }
add element inet paceline instance_user { 999 }
add element inet paceline node_ports { 7701, 7705 }
add element inet paceline open_ports { 7700, 7780, 22222, 51820 }
add element inet paceline other_bridges { "br-ex" }
`,
	} {
		if got := m.files()[name]; !strings.HasSuffix(got, want) {
			t.Errorf("%s is:\n%s\nwant it to end with:\n%s", name, got, want)
		}
	}

	for name, text := range m.files() {
		info, err := os.Stat(filepath.Join(m.Root, name))
		must(t, err)
		isReadable := info.Mode().Perm()&0o044 != 0
		if runtime.GOOS != "windows" && isReadable == strings.Contains(text, privateKeyA) {
			t.Errorf("%s has mode %v", name, info.Mode())
		}
	}
}

// Docker forwards a packet for 127.0.0.1 to the container that has published its port there.
func TestNoBridgeOrTunnelReachesLoopback(t *testing.T) {
	m := newFirstMachine(t, public)
	m.setup(public)

	_, rules, _ := strings.Cut(m.files()[firewallFile], "hook prerouting priority -150;")
	if !strings.HasPrefix(strings.TrimSpace(rules), `iifname != "lo" ip daddr 127.0.0.0/8 drop`) {
		t.Errorf("another rule comes first: %.100s", rules)
	}
}

func TestMachinesExchangeKeysByPasting(t *testing.T) {
	a, b := newFirstMachine(t, public), newMachine(t, "203.0.113.2")
	first := a.setup(public)
	if a.network().IsReady || !slices.Equal(first.MissingKeys, []string{"203.0.113.2"}) || !strings.Contains(first.Command, "203.0.113.1="+keyA) {
		t.Errorf("before the exchange: %+v", first)
	}

	atB := b.paste(first)
	atA := a.paste(atB)
	if atA.Command != atB.Command || !maps.Equal(atA.Peers, atB.Peers) || !a.network().IsReady || !b.network().IsReady {
		t.Errorf("after the exchange: %+v and %+v", atA, atB)
	}

	a.changes = nil
	added := a.setup("203.0.113.3")
	if !a.network().IsReady || added.PrivateAddress != first.PrivateAddress || len(added.Peers) != 2 {
		t.Errorf("while a machine is added: %+v", added)
	}
	if strings.Contains(strings.Join(a.changes, "\n"), "restart") {
		t.Errorf("a running network was restarted: %q", a.changes)
	}

	_, err := a.Setup(t.Context(), privatenet.Request{Remove: parse(t, "203.0.113.2")})
	must(t, err)
	for name, text := range a.files() {
		if strings.Contains(text, "203.0.113.2") {
			t.Errorf("%s still has the removed machine", name)
		}
	}
}

func TestPrivateAddressesGetOnlyTheFirewall(t *testing.T) {
	m := newMachine(t, "10.0.0.7")
	m.missing = []string{"wg", "wg-quick", "wireguard-go"}
	status := m.setup("10.0.0.0/24")

	_, hasKey := m.files()[keyFile]
	if hasKey || m.hasDevice || !m.hasTable || status.PrivateAddress.String() != "10.0.0.7" || !m.network().IsReady {
		t.Errorf("got %+v after %q", status, m.changes)
	}
}

func TestOpeningAPortKeepsTheOthers(t *testing.T) {
	m := newFirstMachine(t, private)
	m.setup(private)
	for _, r := range []privatenet.Request{{Open: []int{8080, 8081}}, {Open: []int{8082}}, {Close: []int{8081}}, {}} {
		_, err := m.try("", r)
		must(t, err)
	}

	if got := m.network().OpenPorts; !slices.Equal(got, []int{8080, 8082}) {
		t.Errorf("open are %v", got)
	}
}

func TestARefusalChangesNothing(t *testing.T) {
	type request = privatenet.Request
	setUp := func(list string) func(*machine) { return func(m *machine) { m.setup(list) } }
	socket := func(state, local, peer string) func(*machine) {
		return func(m *machine) { m.addSocket(state, local, peer, "program", 0) }
	}
	route := func(m *machine) {
		m.outputs["ip -json -4 route show table all"] = `[{"dst":"10.0.0.0/8","dev":"eth1"}]`
	}

	for _, c := range []struct {
		want     string
		prepare  func(*machine)
		machines string
		request  request
	}{
		{"has no network", nil, "", request{}},
		{"none of these addresses", nil, "203.0.113.2", request{}},
		{"is not among the machines", nil, public, request{Address: netip.MustParseAddr("203.0.113.9")}},
		{"is a range", nil, public + " 10.0.0.0/24", request{}},
		{"same private address", nil, public + "=" + keyA, request{}},
		{"this machine, 203.0.113.1, has another key", nil, "203.0.113.1=" + keyB, request{}},
		{"70000 is not a port", nil, public, request{Open: []int{70000}}},
		{"not a private IPv4 range", nil, public, request{Subnet: netip.MustParsePrefix("198.51.100.0/24")}},
		{"lacks nft, wg", func(m *machine) { m.missing = []string{"nft", "wg"} }, public, request{}},
		{"kernel has no WireGuard", func(m *machine) { m.missing = []string{"wireguard-go"} }, public, request{}},
		{"its own table", func(m *machine) { m.hasTable = true }, public, request{}},
		{"overlaps the route", route, public, request{}},
		{"overlaps 10.213.4.4", socket("ESTAB", "203.0.113.1:22", "10.213.4.4:50000"), public, request{Force: true}},
		{"UDP port 51820", socket("UNCONN", "0.0.0.0:51820", "0.0.0.0:*"), public, request{}},
		{"203.0.113.3 is connected", socket("ESTAB", "[::ffff:203.0.113.1]:7701", "[::ffff:203.0.113.3]:50000"), public, request{}},
		{"already has another key", setUp(public + "=" + keyB), "203.0.113.2=" + keyA, request{}},
		{"would disconnect", setUp(public), "", request{Subnet: netip.MustParsePrefix("10.9.0.0/16")}},
		{"was not opened", setUp(public), "", request{Close: []int{7700}}},
		{"is not in the network", setUp(public), "", request{Remove: parse(t, "203.0.113.3")}},
		{"is this machine", setUp(public), "", request{Remove: parse(t, "203.0.113.1")}},
		{"is damaged", func(m *machine) { m.write(networkFile, "{}") }, public, request{}},
	} {
		t.Run(c.want, func(t *testing.T) {
			m := newFirstMachine(t, public)
			if c.prepare != nil {
				c.prepare(m)
			}
			before := m.files()
			m.changes = nil

			_, err := m.try(c.machines, c.request)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v", err)
			}
			if m.changes != nil || !maps.Equal(before, m.files()) {
				t.Errorf("the machine has changed; it ran %q", m.changes)
			}
		})
	}
}

func TestOnlyInstancesAreClosedUnasked(t *testing.T) {
	for _, c := range []struct {
		machines, program, local string
		uid                      int
		isRefused                bool
	}{
		{private, "sshd", "0.0.0.0:22222", 0, false},
		{private, "systemd", "*:22222", 0, false},
		{private, "mongod", "0.0.0.0:27017", 110, true},
		{private, "mongod", "127.0.0.1:27017", 110, false},
		{public, "mongod", "0.0.0.0:27017", 110, false},
		{private, "docker-proxy", "0.0.0.0:8080", 0, true},
		{public, "docker-proxy", "0.0.0.0:8080", 0, false},
		{private, "docker-proxy", "10.0.0.1:20001", 0, false},
		{public, "paceline", "*:8080", instanceUID, true},
		{public, "paceline", "*:8080", 0, false},
		{public, "paceline", "*:7701", instanceUID, false},
		{public, "python3", "0.0.0.0:9000", instanceUID, false},
	} {
		m := newFirstMachine(t, c.machines)
		m.addSocket("LISTEN", c.local, "*:*", c.program, c.uid)
		if _, err := m.try(c.machines, privatenet.Request{}); (err != nil) != c.isRefused {
			t.Errorf("%+v: got %v", c, err)
		}

		_, err := m.try(c.machines, privatenet.Request{Force: true})
		must(t, err)
		if m.network().Closes(22222, 0) && strings.HasSuffix(c.local, ":22222") {
			t.Errorf("%+v: SSH is closed", c)
		}
	}
}

func TestASecondRunFinishesAFailedOne(t *testing.T) {
	const steps = 5 // of both commands
	for step := 1; step <= steps; step++ {
		m := newMachine(t, "203.0.113.1")
		m.failAt = step
		if _, err := m.try(public, privatenet.Request{}); err == nil {
			t.Fatalf("step %d of setup has not failed", step)
		}
		key := m.files()[keyFile]
		m.setup(public)
		if !m.hasTable || !m.hasDevice || m.files()[keyFile] != key {
			t.Errorf("after step %d of setup, it ran %q", step, m.changes)
		}

		m.changes = nil
		if _, err := m.Undo(t.Context(), false); err == nil {
			t.Fatalf("step %d of undo has not failed", step)
		}
		_, err := m.Undo(t.Context(), false)
		must(t, err)
		if len(m.files()) > 0 || m.hasTable || m.hasDevice {
			t.Errorf("after step %d of undo, there are still %v", step, slices.Collect(maps.Keys(m.files())))
		}
	}
}

func TestUndoSparesWhatIsInUseOrNotOurs(t *testing.T) {
	m := newMachine(t, "203.0.113.1")
	m.write("/etc/systemd/system/paceline.service.d/root.conf", "[Service]\n")
	before := m.files()

	address := m.setup(public).PrivateAddress.String()
	m.write(networkFile, "damaged")
	m.outputs["ip -json address"] = `[{"ifname":"paceline0","addr_info":[{"local":"` + address + `"}]}]`
	m.addSocket("ESTAB", address+":22", "10.213.0.1:50000", "sshd", 0)
	if _, err := m.Undo(t.Context(), false); fsm.KindOf(err) != fsm.Conflict || !m.hasDevice {
		t.Errorf("with a session in the tunnel: %v", err)
	}

	_, err := m.Undo(t.Context(), true)
	must(t, err)
	if !maps.Equal(before, m.files()) {
		t.Errorf("left are %v", slices.Collect(maps.Keys(m.files())))
	}

	m.hasTable = true
	if wasSetUp, err := m.Undo(t.Context(), true); wasSetUp || err != nil || !m.hasTable {
		t.Errorf("with the user's own table: %t, %v", wasSetUp, err)
	}
}
