package machines_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/machines"
	"github.com/pacelinehq/paceline/cmd/cli/machines/probe"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/fsm"
)

// world stands in for machines and their clusters. The nightly test runs the real steps.
type world struct {
	t      *testing.T
	dir    string
	logins logins.Store
	// loginName is empty until the cluster production is renamed.
	loginName string

	mu       sync.Mutex
	hosts    map[string]*host
	clusters []*fakeCluster
	// calls counts the moments before and after each call. The command is killed when it reaches killAt.
	calls, killAt int
	kill          context.CancelFunc
	// switches lists the nodes that got another binary, in order.
	switches []string
}

// host is a machine. Its exported fields are those that a command may change.
type host struct {
	Claim, Settings             string
	Installed, Running          string
	Staged, Previous            string
	PreviousLevel               int
	Programs, UFWRules          []string
	Network                     *privatenet.Network
	HasUnit, HasData, HasLeft   bool
	ClusterID, Node             string
	address, name               string
	platform, kernel, listeners string
	routes                      string
	freeKiB                     int
	clockOffset                 time.Duration
	lacksSystemd, isPortClosed  bool
	sshError                    string
	// refuses is a version that its node does not switch to, and breaks one with which it is never ready.
	refuses, breaks string
}

type fakeCluster struct {
	ID, Name    string
	Level       int
	Nodes       []string
	Tokens      []string
	Invitations []string
	RecoveryKey []byte
	// leaveError is why no node may leave.
	leaveError error
}

// newWorld returns empty machines with the same host name, which are reached at their addresses.
func newWorld(t *testing.T, addresses ...string) *world {
	w := &world{t: t, dir: t.TempDir(), hosts: map[string]*host{}}
	w.logins = storeIn(w.dir)
	for _, address := range addresses {
		w.hosts[address] = newHost(address)
	}
	return w
}

func storeIn(dir string) logins.Store {
	return logins.StoreOf(func(string) string { return filepath.Join(dir, "login") })
}

func newHost(address string) *host {
	return &host{
		address: address, name: "Debian.example.com", platform: "Linux x86_64", kernel: "6.12.0-amd64", freeKiB: 20 << 20,
		Programs: strings.Fields("apt-get ip ss flock gzip useradd wireguard-module"),
	}
}

// binaryOf returns a stand-in for a version of Paceline: the header of an executable for linux/amd64, and the version.
func binaryOf(version string) string {
	header := make([]byte, 64)
	copy(header, "\x7fELF\x02\x01\x01")
	header[16], header[18] = 2, 62
	return string(header) + version
}

func versionOf(binary string) string { return binary[min(len(binary), 64):] }
func sumOf(binary string) string     { return fmt.Sprintf("%x", sha256.Sum256([]byte(binary))) }

// run runs one command with a version of the CLI.
func (w *world) run(version string, command func(context.Context, *machines.Operator) (*machines.Result, error)) (*machines.Result, error) {
	executable := filepath.Join(w.dir, "paceline")
	if err := os.WriteFile(executable, []byte(binaryOf(version)), 0o600); err != nil {
		w.t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(w.t.Context())
	defer cancel()
	w.calls, w.kill = 0, cancel
	defer func() { w.killAt = 0 }()

	o := &machines.Operator{Open: w.open, Connect: w.connect, Logins: w.logins, Notef: func(string, ...any) {}, Executable: executable, Version: version}
	defer o.Close(ctx)
	return command(ctx, o)
}

func request(addresses []string) (r machines.Request) {
	for _, address := range addresses {
		r.Targets = append(r.Targets, ssh.Target{User: "root", Host: address})
	}
	return r
}

func (w *world) create(name string, addresses ...string) error {
	_, err := w.run("v1", func(ctx context.Context, o *machines.Operator) (*machines.Result, error) {
		return o.Create(ctx, name, request(addresses))
	})
	return err
}

func (w *world) add(version string, addresses ...string) error {
	_, err := w.run(version, func(ctx context.Context, o *machines.Operator) (*machines.Result, error) {
		return o.Add(ctx, w.login(), request(addresses))
	})
	return err
}

func (w *world) remove(name string) error {
	_, err := w.run("v1", func(ctx context.Context, o *machines.Operator) (*machines.Result, error) {
		return o.Remove(ctx, w.login(), name)
	})
	return err
}

func (w *world) upgrade(version string, r machines.UpgradeRequest) error {
	_, err := w.run(version, func(ctx context.Context, o *machines.Operator) (*machines.Result, error) {
		return o.Upgrade(ctx, w.login(), r)
	})
	return err
}

func (w *world) login() *logins.Login {
	login, err := w.logins.Get(cmp.Or(w.loginName, "production"))
	if err != nil {
		w.t.Fatal(err)
	}
	return login
}

// state returns all that a command can change.
func (w *world) state() string {
	files := map[string]string{}
	entries, _ := os.ReadDir(w.logins.Dir())
	for _, entry := range entries {
		content, _ := os.ReadFile(filepath.Join(w.logins.Dir(), entry.Name()))
		files[entry.Name()] = string(content)
	}

	text, err := json.Marshal([]any{w.hosts, w.clusters, files})
	if err != nil {
		w.t.Fatal(err)
	}
	return string(text)
}

var errKilled = errors.New("killed")

// call runs one call of a command, unless the command is killed before it. If it is killed afterwards, the result is lost.
func (w *world) call(do func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	isKilled := func() bool {
		w.calls++
		if w.killAt == 0 || w.calls < w.killAt {
			return false
		}
		w.kill()
		return true
	}
	if isKilled() {
		return errKilled
	}
	err := do()
	if isKilled() {
		return errKilled
	}
	return err
}

func (w *world) open(_ context.Context, target ssh.Target) (machines.Shell, error) {
	h := w.hosts[target.Host]
	if h.sshError != "" {
		return nil, &ssh.Error{Target: target, Detail: h.sshError}
	}
	return fakeShell{w, h}, nil
}

type fakeShell struct {
	w *world
	h *host
}

func (fakeShell) Close() {}

func (s fakeShell) Run(_ context.Context, input []byte, step string, args ...string) (output string, err error) {
	err = s.w.call(func() (err error) {
		if !strings.Contains(machines.Steps, "\nstep_"+step+"() {") {
			s.w.t.Errorf("steps.sh has no step %s", step)
		}
		output, err = s.w.step(s.h, input, step, args)
		return err
	})
	return output, err
}

func (w *world) step(h *host, input []byte, step string, args []string) (string, error) {
	switch step {
	case "facts":
		return w.facts(h), nil
	case "stage":
		h.Staged = h.Installed
		if unzipped, err := gzip.NewReader(bytes.NewReader(input)); err == nil {
			content, _ := io.ReadAll(unzipped)
			h.Staged = string(content)
		}
		return fmt.Sprintf(`{"version":%q}`, versionOf(h.Staged)), h.checkStaged(args[0])
	case "unstage":
		h.Staged = ""
	case "probe":
		return w.probe(h, args[0] == "true", args[1])
	case "claim":
		if h.Claim != "" || h.HasData {
			return "", errors.New("another command is setting up this machine")
		}
		h.Claim = args[0]
	case "packages":
		programs := map[string]string{"nftables": "nft", "wireguard-tools": "wg wg-quick", "docker.io": "dockerd"}
		for _, name := range args {
			h.Programs = append(h.Programs, strings.Fields(cmp.Or(programs[name], name))...)
		}
	case "install":
		err := h.checkStaged(args[0])
		h.Installed, h.Staged = h.Staged, ""
		return "", err
	case "units":
		h.HasUnit = true
	case "ufw":
		h.UFWRules = append(h.UFWRules, args...)
	case "network":
		return h.changeNetwork(args)
	case "settings":
		h.Settings = args[0]
	case "start":
		h.Settings = args[0]
		return "", w.start(h)
	case "ready":
		if !w.isAlive(h) || versionOf(h.Running) == h.breaks {
			return "", errors.New("not ready")
		}
	case "token":
		c := w.clusterOf(h)
		c.Tokens = append(c.Tokens, "token-"+args[0])
		return fmt.Sprintf(`{"token":"token-%s"}`, args[0]), nil
	case "retire":
		h.Running, h.Settings, h.Claim, h.HasUnit = "", "", "", false
		if args[0] == "true" {
			h.Network = nil
		}
	case "keep":
		h.Previous = h.Running
		h.PreviousLevel, _ = strconv.Atoi(args[0])
	case "stage_previous":
		h.Staged = h.Previous
		return fmt.Sprintf("%s  -\n{\"version\":%q}", sumOf(h.Staged), versionOf(h.Staged)), nil
	case "switch":
		return "", cmp.Or(h.checkStaged(args[0]), w.switchBinary(h))
	}
	return "", nil
}

func (h *host) checkStaged(sum string) error {
	if sumOf(h.Staged) != sum {
		return errors.New("another binary is staged")
	}
	return nil
}

func (w *world) facts(h *host) string {
	values := map[string]string{"platform": h.platform, "kernel": h.kernel, "host": h.name}
	if !h.lacksSystemd {
		maps.Copy(values, map[string]string{
			"systemd": "systemd 257 (257.8-1)", "programs": strings.Join(h.Programs, "\n"), "listeners": h.listeners,
			"addresses": fmt.Sprintf(`[{"ifname":"lo","addr_info":[{"local":"127.0.0.1"}]},{"ifname":"eth0","addr_info":[{"local":%q}]}]`, h.address),
			"routes":    cmp.Or(h.routes, `[{"dst":"default","dev":"eth0"}]`),
			"disk":      fmt.Sprintf("Filesystem 1024-blocks Used Available Capacity Mounted on\n/dev/sda1 99999999 1 %d 1%% /", h.freeKiB),
			"service":   "ActiveState=inactive\nFragmentPath=", "claim": h.Claim, "settings": h.Settings,
			"version": fmt.Sprintf(`{"version":%q}`, versionOf(cmp.Or(h.Running, h.Installed))), "previous": strconv.Itoa(h.PreviousLevel),
			"installed": sumOf(h.Installed) + "  -", "time": fmt.Sprint(time.Now().Add(h.clockOffset).Unix()),
		})
	}

	if h.HasUnit {
		values["service"] += "/etc/systemd/system/paceline.service"
	}
	if h.Running != "" {
		values["service"] = strings.Replace(values["service"], "inactive", "active", 1)
		values["running"] = sumOf(h.Running) + "  -"
	}
	if h.HasData {
		values["data"] = "keys"
	}
	if c := w.clusterOf(h); c != nil {
		values["identity"] = fmt.Sprintf(`{"cluster":%q,"level":%d,"left":%t}`, c.ID, c.Level, h.HasLeft)
	}
	if h.Network != nil {
		values["network"] = encode(h.Network)
	}

	var b strings.Builder
	for name, value := range values {
		fmt.Fprintln(&b, name, base64.StdEncoding.EncodeToString([]byte(value)))
	}
	return b.String()
}

func encode(value any) string {
	text, _ := json.Marshal(value)
	return string(text)
}

func (w *world) probe(h *host, isStaged bool, text string) (string, error) {
	var r probe.Request
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return "", err
	}
	if (isStaged && h.Staged == "") || (!isStaged && h.Installed == "") || (len(r.Listen) > 0 && h.Running != "") {
		return "", errors.New("the probe has no binary, or its ports are taken")
	}

	return encode(slices.DeleteFunc(r.Dial, func(e probe.Endpoint) bool {
		for _, other := range w.hosts {
			isAtAddress := other.address == e.Address.String() || (other.Network != nil && other.Network.PrivateAddress() == e.Address && h.trusts(other))
			if isAtAddress && !other.isPortClosed {
				return true
			}
		}
		return false
	})), nil
}

// entry returns the machine as a private network lists it.
func (h *host) entry() privatenet.Machine {
	m, _ := privatenet.ParseMachine(h.address)
	if h.Network != nil && h.Network.HasWireGuard() {
		key := sha256.Sum256([]byte(h.address))
		m.PublicKey = base64.StdEncoding.EncodeToString(key[:])
	}
	return m
}

func (h *host) trusts(other *host) bool {
	return h.Network != nil && slices.Contains(h.Network.Machines, other.entry())
}

func (h *host) changeNetwork(args []string) (string, error) {
	if h.Installed == "" || !slices.Contains(h.Programs, "nft") {
		return "", errors.New("paceline or nft is not installed")
	}
	if h.Network == nil {
		h.Network = &privatenet.Network{Address: netip.MustParseAddr(args[slices.Index(args, "--address")+1])}
		if k := slices.Index(args, "--subnet"); k >= 0 {
			h.Network.Subnet, h.Network.WireGuardPort = netip.MustParsePrefix(args[k+1]), privatenet.DefaultWireGuardPort
		}
		h.Network.Machines = []privatenet.Machine{h.entry()}
	}

	for _, arg := range args[1:] {
		m, err := privatenet.ParseMachine(arg)
		if err != nil {
			break // the flags follow
		}

		k := slices.IndexFunc(h.Network.Machines, func(other privatenet.Machine) bool { return other.Range == m.Range })
		switch {
		case args[0] == "remove":
			h.Network.Machines = slices.Delete(h.Network.Machines, k, k+1)
		case k < 0:
			h.Network.Machines = append(h.Network.Machines, m)
		case m.PublicKey != "":
			h.Network.Machines[k] = m
		}
	}
	return encode(h.Network), nil
}

func (h *host) setting(variable string) string {
	_, rest, _ := strings.Cut("\n"+h.Settings, "\nPACELINE_"+variable+"=")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// start starts a node as the agent does: without data or a join address, it founds a cluster.
func (w *world) start(h *host) error {
	if !h.HasUnit || h.Installed == "" || h.Network == nil {
		return errors.New("the node lacks its unit, its binary or its network")
	}
	h.Running, h.HasData = h.Installed, true
	if h.ClusterID != "" {
		return nil
	}

	h.Node = h.setting("NAME")
	if h.setting("JOIN") == "" {
		w.clusters = append(w.clusters, &fakeCluster{ID: fmt.Sprint("id", len(w.clusters)), Level: 17, Nodes: []string{h.Node}})
		h.ClusterID = w.clusters[len(w.clusters)-1].ID
		return nil
	}

	invitation, _, _ := strings.Cut(h.setting("JOIN"), ",")
	for _, c := range w.clusters {
		if k := slices.Index(c.Invitations, invitation); k >= 0 && !slices.Contains(c.Nodes, h.Node) {
			c.Invitations[k] = "used"
			c.Nodes = append(c.Nodes, h.Node)
			h.ClusterID = c.ID
			return nil
		}
	}
	return errors.New("the invitation is not valid, or the name is taken")
}

// switchBinary also raises the feature level once all nodes run a version whose name ends in "+".
func (w *world) switchBinary(h *host) error {
	staged := h.Staged
	h.Staged = ""
	if versionOf(staged) == h.refuses {
		return errors.New("the new binary cannot start")
	}
	for _, other := range w.hosts {
		if other != h && h.Running != "" && other.Running != "" && versionOf(other.Running) == other.breaks {
			return errors.New("the other nodes have no quorum")
		}
	}
	h.Installed, h.Running = staged, staged
	w.switches = append(w.switches, h.Node)

	for _, other := range w.hosts {
		if other.ClusterID == h.ClusterID && !strings.HasSuffix(other.Running, "+") {
			return nil
		}
	}
	w.clusterOf(h).Level = 18
	return nil
}

func (w *world) clusterOf(h *host) *fakeCluster {
	for _, c := range w.clusters {
		if c.ID == h.ClusterID {
			return c
		}
	}
	return nil
}

func (w *world) isAlive(h *host) bool {
	c := w.clusterOf(h)
	return h.Running != "" && c != nil && slices.Contains(c.Nodes, h.Node)
}

func (w *world) connect(_ context.Context, login *logins.Login) (machines.API, error) {
	for _, m := range login.Machines {
		h := w.hosts[m.SSH.Host]
		if h.sshError == "" && w.isAlive(h) && slices.Contains(w.clusterOf(h).Tokens, login.Token) {
			return fakeAPI{w, w.clusterOf(h)}, nil
		}
	}
	return nil, errors.New("no machine responds")
}

type fakeAPI struct {
	w *world
	c *fakeCluster
}

func (fakeAPI) Close()                                         {}
func (fakeAPI) PoolsOfNodes(context.Context) map[string]string { return nil }

func (a fakeAPI) hostOf(node string) *host {
	for _, h := range a.w.hosts {
		if h.ClusterID == a.c.ID && h.Node == node {
			return h
		}
	}
	return &host{}
}

func (a fakeAPI) Cluster(context.Context, ...client.Option) (*client.ClusterStatus, error) {
	status := &client.ClusterStatus{Leader: "leader"}
	return status, a.w.call(func() error {
		status.ID, status.Name, status.FeatureLevel = a.c.ID, a.c.Name, a.c.Level
		for _, node := range a.c.Nodes {
			h, member := a.hostOf(node), client.Member{Name: node, Status: "alive"}
			switch {
			case h.Running == "" && h.sshError == "":
				member.Status = "left" // as after systemctl stop
			case h.Running == "":
				member.Status = "dead"
			case versionOf(h.Running) == h.breaks:
				member.Problem = "is behind"
			default:
				status.Quorum.Healthy++
			}
			status.Members = append(status.Members, member)
		}
		return nil
	})
}

func (a fakeAPI) NameCluster(_ context.Context, name client.ClusterName, _ ...client.Option) (*client.ClusterName, error) {
	return &name, a.w.call(func() error {
		a.c.Name = name.Name
		return nil
	})
}

func (a fakeAPI) SetRecoveryKey(_ context.Context, key client.PublicRecoveryKey, _ ...client.Option) error {
	return a.w.call(func() error {
		if a.c.RecoveryKey != nil && !bytes.Equal(a.c.RecoveryKey, key.PublicKey) {
			return &client.Problem{Code: fsm.Conflict, Detail: "it has another key"}
		}
		a.c.RecoveryKey = key.PublicKey
		return nil
	})
}

func (a fakeAPI) CreateInvitation(context.Context, client.InvitationRequest, ...client.Option) (*client.NewInvitation, error) {
	made := &client.NewInvitation{}
	return made, a.w.call(func() error {
		made.Join = fmt.Sprintf("plj1-%s-%d@10.0.0.1:7701", a.c.ID, len(a.c.Invitations))
		a.c.Invitations = append(a.c.Invitations, made.Join)
		return nil
	})
}

func (a fakeAPI) RemoveNode(_ context.Context, node string, _ ...client.Option) error {
	return a.w.call(func() error {
		k := slices.Index(a.c.Nodes, node)
		switch {
		case k < 0:
			return &client.Problem{Code: fsm.NotFound}
		case a.hostOf(node).Running != "":
			return &client.Problem{Code: fsm.Conflict, Detail: "the node is alive"}
		case a.c.leaveError != nil:
			return a.c.leaveError
		}
		a.c.Nodes = slices.Delete(a.c.Nodes, k, k+1)
		return nil
	})
}

func (a fakeAPI) DrainAndLeave(_ context.Context, node string) error {
	return a.w.call(func() error {
		if a.c.leaveError == nil {
			h := a.hostOf(node)
			h.Running, h.HasLeft = "", true
			a.c.Nodes = slices.DeleteFunc(a.c.Nodes, func(name string) bool { return name == node })
		}
		return a.c.leaveError
	})
}
