package privatenet

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// The defaults of a network with WireGuard.
const (
	DefaultSubnet        = "10.213.0.0/16"
	DefaultWireGuardPort = 51820
)

// Request is a change of the network. Its zero fields keep what is stored.
type Request struct {
	Add, Remove []Machine
	// Address is this machine's entry, if it is not the one on an interface.
	Address     netip.Addr
	Open, Close []int

	Subnet        netip.Prefix
	WireGuardPort int
	// SetNode completes or changes the stored settings, which are zero at first.
	SetNode func(*NodeSettings) error

	// Force closes ports that are in use.
	Force bool
}

// Setup changes the stored network, and makes the machine match it. All checks come before the first write, and
// a second call finishes what a failed one has begun.
func (s *System) Setup(ctx context.Context, r Request) (*Status, error) {
	unlock, err := s.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()

	n, isNew, err := s.loadOrCreate(ctx, r)
	if err != nil {
		return nil, err
	}
	if err := s.checkPrograms(ctx, n); err != nil {
		return nil, err
	}
	v, err := s.survey(ctx)
	if err != nil {
		return nil, err
	}

	privateKey, err := s.change(n, r, v)
	if err != nil {
		return nil, err
	}
	if isNew {
		if err := checkFirstSetup(n, r, v); err != nil {
			return nil, err
		}
	}

	firewall := n.renderFirewall(v.otherBridges())
	if _, err := s.Run(ctx, firewall, "nft", "--check", "-f", "-"); err != nil {
		return nil, err
	}

	if err := s.save(n, firewall, privateKey); err != nil {
		return nil, err
	}
	if err := s.activate(ctx, n); err != nil {
		return nil, err
	}
	return n.status(), nil
}

// loadOrCreate returns the stored network, or an empty one of the kind that the request's machines need.
func (s *System) loadOrCreate(ctx context.Context, r Request) (n *Network, isNew bool, err error) {
	n, err = Load(s.Root)
	if n != nil || err != nil {
		return n, false, err
	}

	if len(r.Add) == 0 {
		return nil, false, errNoNetwork
	}
	isNameTaken := s.hasTable(ctx) || s.hasDevice(ctx) || s.exists(tunnelFile)
	if isNameTaken && s.isSetUp() {
		return nil, false, failure(fsm.Conflict, "%s is missing", networkFile).WithHint("run sudo paceline network undo, and set up this machine again")
	}
	if isNameTaken {
		return nil, false, failure(fsm.Conflict, "this machine has its own table inet paceline, or its own interface %s", device).WithHint("rename or delete it first")
	}

	n = &Network{}
	if slices.ContainsFunc(r.Add, needsWireGuard) {
		n.Subnet = cmp.Or(r.Subnet, netip.MustParsePrefix(DefaultSubnet))
		n.WireGuardPort = cmp.Or(r.WireGuardPort, DefaultWireGuardPort)
	}
	return n, true, nil
}

var errNoNetwork = failure(fsm.NotFound, "this machine has no network").WithHint("run: sudo paceline network setup ADDRESS...")

// isSetUp reports whether a setup has got far enough that the table and the interface may be its own.
func (s *System) isSetUp() bool { return s.exists(networkFile) || s.exists(firewallFile) }

// change applies a request to the network in memory. It returns this machine's private key, if it needs one.
func (s *System) change(n *Network, r Request, v *survey) (privateKey string, err error) {
	if err := n.changeSettings(r); err != nil {
		return "", err
	}
	n.SSHPorts = sortedSet(slices.Concat(n.SSHPorts, v.sshPorts()))

	for _, m := range r.Add {
		if err := n.add(m); err != nil {
			return "", err
		}
	}
	if err := n.chooseAddress(r.Address, v.addresses()); err != nil {
		return "", err
	}
	for _, m := range r.Remove {
		if err := n.remove(m); err != nil {
			return "", err
		}
	}

	if n.HasWireGuard() {
		own := n.own()
		if privateKey, own.PublicKey, err = s.keyPair(); err != nil {
			return "", err
		}
		if err := n.add(own); err != nil {
			return "", err
		}
	}

	n.IsReady = n.IsReady || len(n.missingKeys()) == 0
	return privateKey, n.check()
}

func (n *Network) changeSettings(r Request) error {
	for _, port := range slices.Concat(r.Open, r.Close, []int{cmp.Or(r.WireGuardPort, DefaultWireGuardPort)}) {
		if port < 1 || port > 65535 {
			return failure(fsm.Invalid, "%d is not a port", port).WithHint("ports are between 1 and 65535")
		}
	}
	if r.Subnet.IsValid() && !isValidSubnet(r.Subnet) {
		return failure(fsm.Invalid, "--subnet %s is not a private IPv4 range of at least 256 addresses", r.Subnet).WithHint("the default is %s", DefaultSubnet)
	}

	changesTunnel := cmp.Or(r.Subnet, n.Subnet) != n.Subnet || cmp.Or(r.WireGuardPort, n.WireGuardPort) != n.WireGuardPort
	if changesTunnel && !n.HasWireGuard() {
		return failure(fsm.Invalid, "a network of private addresses has no WireGuard").WithHint("omit --subnet and --wireguard-port")
	}
	if changesTunnel {
		return failure(fsm.Conflict, "the network has the subnet %s and the port %d, and a change would disconnect its nodes", n.Subnet, n.WireGuardPort).
			WithHint("run paceline network undo on all machines, and set them up again")
	}

	for _, port := range r.Close {
		if !slices.Contains(n.OpenPorts, port) {
			return failure(fsm.NotFound, "port %d was not opened with --open", port).WithHint("the ports of SSH, the API and the proxy stay open")
		}
	}
	isClosed := func(port int) bool { return slices.Contains(r.Close, port) }
	n.OpenPorts = slices.DeleteFunc(sortedSet(slices.Concat(n.OpenPorts, r.Open)), isClosed)

	if r.SetNode == nil {
		return nil
	}
	return r.SetNode(&n.Node)
}

// chooseAddress finds this machine among the listed ones. With WireGuard that choice is final, because it has the key.
// Without it, a machine whose disk was cloned from another one finds its own address.
func (n *Network) chooseAddress(wanted netip.Addr, local []netip.Addr) error {
	own := slices.DeleteFunc(local, func(ip netip.Addr) bool { return !n.lists(ip) })
	isFinal := n.HasWireGuard() && n.Address.IsValid()
	switch {
	case isFinal && wanted.IsValid() && wanted != n.Address:
		return failure(fsm.Conflict, "this machine is %s in the network", n.Address).WithHint("to change its address, first run: sudo paceline network undo")
	case isFinal:
	case wanted.IsValid() && !n.lists(wanted):
		return failure(fsm.Invalid, "--address %s is not among the machines", wanted).WithHint("list this machine too")
	case wanted.IsValid() && !n.HasWireGuard() && !slices.Contains(own, wanted):
		return failure(fsm.Invalid, "--address %s is on no interface of this machine", wanted).WithHint("see: ip address")
	case wanted.IsValid():
		n.Address = wanted
	case slices.Contains(own, n.Address):
	case len(own) == 0:
		return failure(fsm.Invalid, "none of these addresses belongs to this machine").
			WithHint("list this machine too; if a cloud maps its public address, name that with --address")
	case len(own) > 1:
		return failure(fsm.Invalid, "this machine has several of these addresses: %s", join(own, ", ")).WithHint("choose one with --address")
	default:
		n.Address = own[0]
	}
	return nil
}

// checkFirstSetup refuses to disturb what runs on a machine that has no network yet.
func checkFirstSetup(n *Network, r Request, v *survey) error {
	if n.HasWireGuard() {
		if err := v.checkTunnel(n); err != nil {
			return err
		}
	}
	if r.Force {
		return nil
	}
	return cmp.Or(v.checkClients(n), v.checkListeners(n))
}

// keyPair returns the machine's stored WireGuard keys, or new ones.
func (s *System) keyPair() (private, public string, err error) {
	text, err := os.ReadFile(s.path(keyFile))
	secret := decodeKey(strings.TrimSpace(string(text)))
	if errors.Is(err, fs.ErrNotExist) && !s.exists(networkFile) {
		secret = make([]byte, keySize)
		_, err = rand.Read(secret)
	}
	if err != nil || secret == nil {
		return "", "", failure(fsm.Invalid, "%s is missing or damaged", keyFile).WithHint("run sudo paceline network undo, and set up this machine again")
	}

	key, err := ecdh.X25519().NewPrivateKey(secret)
	if err != nil {
		return "", "", err
	}
	return base64.StdEncoding.EncodeToString(secret), base64.StdEncoding.EncodeToString(key.PublicKey().Bytes()), nil
}

// save writes all files. The key comes before the record that has its public half, and a unit before its drop-ins.
func (s *System) save(n *Network, firewall, privateKey string) error {
	record, err := json.MarshalIndent(n, "", "  ")
	if err != nil {
		return err
	}
	nft, err := s.LookPath("nft")
	if err != nil {
		return err
	}

	files := []file{{networkFile, string(record) + "\n", publicMode}, {firewallFile, firewall, publicMode}}
	if n.HasWireGuard() {
		files = slices.Insert(files, 0, file{keyFile, privateKey + "\n", secretMode})
		files = append(files, file{tunnelFile, n.renderTunnel(privateKey), secretMode})
	}

	for _, f := range slices.Concat(files, n.renderUnits(nft)) {
		if err := s.write(f); err != nil {
			return err
		}
	}
	return nil
}

// activate loads the files. It never restarts the firewall's unit, because systemd would restart the node with it.
func (s *System) activate(ctx context.Context, n *Network) error {
	err := s.runAll(ctx, "nft -f "+firewallFile, "systemctl daemon-reload", "systemctl enable --now "+firewallUnit)
	if err != nil || !n.HasWireGuard() {
		return err
	}

	verb := "restart"
	if s.hasDevice(ctx) {
		verb = "reload" // which changes the peers, and drops no connection
	}
	return s.runAll(ctx, "systemctl enable "+tunnelUnit, "systemctl "+verb+" "+tunnelUnit)
}
