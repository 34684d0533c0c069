package cluster_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"io"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// posingAs returns TLS settings with a key of their own, followed by certificates that somebody
// else has shown.
func posingAs(t *testing.T, shown []*x509.Certificate) *tls.Config {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	leaf, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	cert := tls.Certificate{Certificate: [][]byte{leaf}, PrivateKey: private}
	for _, c := range shown {
		cert.Certificate = append(cert.Certificate, c.Raw)
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert}
}

// A relay ends TLS in the middle of a join, and shows each side the other's certificates.
func TestManInTheMiddle(t *testing.T) {
	f := running(t, 1, private)
	member, joiner, relay := f.nodes[0], f.add(1, private), f.add(1)
	invitation, err := member.Invite(within(t), "one", 1, fsm.Duration(time.Hour))
	must(t, err)
	look, err := tls.Dial("tcp", member.cfg.PeerAddr, posingAs(t, nil))
	must(t, err)
	defer look.Close()
	l, err := tls.Listen("tcp", relay.cfg.PeerAddr, posingAs(t, look.ConnectionState().PeerCertificates[1:]))
	must(t, err)
	defer l.Close()

	refused := make(chan error, 1)
	go func() { refused <- f.join(joiner, invitation, relay) }()
	in, err := l.Accept()
	must(t, err)
	defer in.Close()
	if said, _ := io.ReadAll(in); len(said) > 0 {
		t.Errorf("the joiner tells the relay %q", said)
	}
	if err := <-refused; !peer.IsRefused(err) {
		t.Fatalf("the joiner ends with %v", err)
	}

	out, err := tls.Dial("tcp", member.cfg.PeerAddr, posingAs(t, in.(*tls.Conn).ConnectionState().PeerCertificates[1:]))
	must(t, err)
	defer out.Close()
	const hello = `{"f":"n2"}`
	_, err = out.Write(append(binary.BigEndian.AppendUint16([]byte("PL\x01j"), uint16(len(hello))), hello...))
	must(t, err)
	if said, _ := io.ReadAll(out); !bytes.Contains(said, []byte("does not know this node or its invitation")) {
		t.Errorf("the member tells the relay %q", said)
	}
	must(t, f.join(joiner, invitation, member)) // the one use is still there
}

// gullible is the roster of an attacker, who takes any key for that of n1.
type gullible struct{}

func (gullible) MemberOf(ed25519.PublicKey) string { return "n1" }
func (gullible) IsInvited(ed25519.PublicKey) bool  { return false }
func (gullible) NewestKey() ed25519.PublicKey      { return nil }

// Each kind of stream, on both ports, gets one sentence. All methods are behind kind 'c'.
func TestStrangersGetOneSentence(t *testing.T) {
	f := running(t, 1, private)
	n, removed, member := f.nodes[0], f.add(1, private), f.add(1, private)
	f.enrolled(n, 1)
	f.invite(removed)
	f.invite(member)
	must(t, n.RemoveMember(within(t), removed.name, true))
	for _, c := range []struct {
		name     string
		own, key peer.Secret
		told     string
	}{
		{member.name, peer.NewSecret(), peer.NewSecret(), "does not know this node"},
		{removed.name, removed.cfg.Keys.Own, founders, "does not know this node"},
		{"n9", member.cfg.Keys.Own, founders, "is not valid for node n9"},
	} {
		id, err := peer.NewIdentity(c.own, c.key, nil, gullible{})
		must(t, err)
		port := peer.New(peer.Config{Name: c.name, Members: cluster.Joining{Name: c.name}, Identity: id, Silence: patience, Logger: logger(t, c.name)})
		for _, addr := range []string{n.cfg.PeerAddr, n.cfg.GossipAddr} {
			for _, kind := range []peer.Kind{peer.Idle, peer.Gossip, peer.Join, 'c', 'r', 's'} {
				if _, err := port.DialAddr(within(t), addr, "", kind); err == nil || !strings.Contains(err.Error(), c.told) {
					t.Errorf("%s gets %v for a stream of kind %c", c.name, err, kind)
				}
			}
		}
		port.Close()
	}
	for _, to := range [][2]string{{"tcp", n.cfg.PeerAddr}, {"tcp", n.cfg.GossipAddr}, {"udp", n.cfg.GossipAddr}} {
		for _, first := range []string{"", "\x16\x03\x01", "PL", "\xc1"} {
			conn, err := net.Dial(to[0], to[1])
			must(t, err)
			_, err = io.WriteString(conn, first+strings.Repeat(rand.Text(), 20))
			must(t, err)
			must(t, conn.Close())
		}
	}
	mustPut(t, n.Cluster, "goes-on")
	if keys, servers := n.State().Members.Len(), len(n.Status().Members); keys != 2 || servers != 1 {
		t.Errorf("the cluster knows %d keys, and Raft %d nodes", keys, servers)
	}
}

// A snapshot from before a removal and a revocation opens no door and closes none, in its own
// cluster and on new machines.
func TestRestoreOpensNoDoor(t *testing.T) {
	same, other := running(t, 1, private), running(t, 1, private)
	n, removed := same.nodes[0], same.add(1, private)
	token := func(n *node, name string) {
		_, hash := fsm.NewTokenText(name, [32]byte{name[0]}, nil)
		mustPropose(t, n.Cluster, fsm.CreateToken{Token: fsm.Token{Name: name, Hash: hash, Role: fsm.RoleAdmin}})
	}
	same.enrolled(n, 1)
	other.enrolled(other.nodes[0], 1)
	same.invite(removed)
	token(n, "revoked")
	var saved bytes.Buffer
	must(t, n.SaveSnapshot(within(t), &saved))
	must(t, n.RemoveMember(within(t), removed.name, true))
	mustPropose(t, n.Cluster, fsm.DeleteToken{Token: "revoked"})
	for _, n := range []*node{n, other.nodes[0]} {
		token(n, "later")
		before := n.State()
		must(t, n.RestoreSnapshot(within(t), bytes.NewReader(saved.Bytes()), ""))
		s := n.State()
		was, _ := before.NewestKey()
		if is, _ := s.NewestKey(); !bytes.Equal(is.Public, was.Public) || s.SealKeys("") != before.SealKeys("") {
			t.Error("the restore has changed the cluster key or the members")
		}
		if s.Tokens.Has("revoked") || !s.Tokens.Has("later") {
			t.Error("the restore has changed the tokens")
		}
	}
}
