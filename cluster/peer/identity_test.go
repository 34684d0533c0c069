package peer_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// nobody is the roster of a cluster that is to be founded.
type nobody struct{}

func (nobody) MemberOf(ed25519.PublicKey) string { return "" }
func (nobody) IsInvited(ed25519.PublicKey) bool  { return false }
func (nobody) NewestKey() ed25519.PublicKey      { return nil }

func identity(t *testing.T, key peer.Secret) *peer.Identity {
	t.Helper()
	id, err := peer.NewIdentity(peer.NewSecret(), key, nil, nobody{})
	must(t, err)
	return id
}

// withKeys returns running ports that answer "echo". Names that have no key are
// open.
func withKeys(t *testing.T, keys map[string]peer.Secret, names ...string) []*peer.Port {
	t.Helper()
	p := ports(t, func(c *peer.Config) {
		if key, has := keys[c.Name]; has {
			c.Identity = identity(t, key)
		}
	}, names...)
	for _, port := range p {
		port.Handle("echo", func(_ context.Context, req []byte) ([]byte, error) { return req, nil })
		port.Serve()
		port.Open()
	}
	return p
}

// Only nodes with the same key speak to each other. Each of the others is told what
// is wrong, whoever has dialled.
func TestKeys(t *testing.T) {
	ours, other := peer.NewSecret(), peer.NewSecret()
	keys := map[string]peer.Secret{"a": ours, "b": ours, "stranger": other}
	p := withKeys(t, keys, "a", "b", "stranger", "open", "open-too")
	for _, c := range []struct {
		from int
		to   string
		says string
	}{
		{0, "b", ""},
		{3, "open-too", ""},
		{0, "stranger", "a different cluster key"},
		{2, "a", "a different cluster key"},
		{0, "open", "probably has no cluster key"},
		{3, "a", "it has a cluster key, and this node has none"},
	} {
		resp, err := p[c.from].Call(t.Context(), c.to, peer.Core, "echo", []byte("hi"))
		if c.says == "" && (err != nil || string(resp) != "hi") {
			t.Errorf("a call to %s returns %q, %v", c.to, resp, err)
		}
		if c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says)) {
			t.Errorf("a call to %s fails with %v, want %q", c.to, err, c.says)
		}
	}
}

// A relay sees nothing that was said, and cannot pose as either side.
func TestRelaySeesNothing(t *testing.T) {
	key := peer.NewSecret()
	p := withKeys(t, map[string]peer.Secret{"a": key, "b": key}, "a", "b")
	there, err := p[0].Dial(t.Context(), "b", peer.Idle)
	must(t, err)
	defer there.Discard()
	relay, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer relay.Close()
	var seen bytes.Buffer
	done := make(chan struct{})
	go func() {
		defer close(done)
		in, err := relay.Accept()
		if err != nil {
			return
		}
		defer in.Close()
		out, err := net.Dial("tcp", there.RemoteAddr().String())
		if err != nil {
			return
		}
		defer out.Close()
		go func() { _, _ = io.Copy(in, out) }()
		_, _ = io.Copy(io.MultiWriter(out, &seen), in)
	}()
	s, err := p[0].DialAddr(t.Context(), relay.Addr().String(), "b", peer.Idle)
	must(t, err)
	s.Discard()
	<-done
	for _, secret := range []string{`"f":"a"`, key.Text()} {
		if bytes.Contains(seen.Bytes(), []byte(secret)) {
			t.Errorf("the relay has read %q", secret)
		}
	}
}

func TestPackets(t *testing.T) {
	key := peer.NewSecret()
	a, b, stranger := identity(t, key), identity(t, key), identity(t, peer.NewSecret())
	sealed := a.Seal([]byte("alive"))
	if len(sealed) != len("alive")+peer.Overhead {
		t.Errorf("a packet of 5 bytes has %d when it is sealed", len(sealed))
	}
	if _, ok := stranger.Open(bytes.Clone(sealed)); ok {
		t.Error("a packet opens with another key")
	}
	for i := range sealed {
		forged := bytes.Clone(sealed)
		forged[i] ^= 1
		if _, ok := b.Open(forged); ok {
			t.Errorf("a packet opens after byte %d was changed", i)
		}
		if _, ok := b.Open(bytes.Clone(sealed[:i])); ok {
			t.Errorf("%d bytes of a packet open", i)
		}
	}
	if packet, ok := b.Open(sealed); !ok || string(packet) != "alive" {
		t.Errorf("a packet opens as %q, %v", packet, ok)
	}
}

func TestParseKey(t *testing.T) {
	key := peer.NewSecret()
	text := key.Text()
	if got, err := peer.ParseKey(" " + text + "\n"); err != nil || got != key {
		t.Errorf("a key is read as %v, %v", got, err)
	}
	swapped := []byte(text)
	swapped[10], swapped[11] = swapped[11], swapped[10]
	if swapped[10] == swapped[11] {
		swapped[10] = "10"[swapped[10]&1] // differs, also from a 0 or a 1
	}
	for _, bad := range []string{"", "plk1-", text[:len(text)-1], text + "0", text[5:], strings.ToUpper(text), string(swapped)} {
		_, err := peer.ParseKey(bad)
		if err == nil {
			t.Errorf("%q is taken for a key", bad)
		} else if len(bad) > 10 && strings.Contains(err.Error(), bad[6:]) {
			t.Errorf("the error repeats the key: %v", err)
		}
	}
	var log bytes.Buffer
	slog.New(slog.NewTextHandler(&log, nil)).Info("started", "key", key)
	if strings.Contains(log.String(), text[6:20]) {
		t.Errorf("a log has the key: %s", log.String())
	}
}

// Strangers that open connections and never end the handshake do not keep members out, and
// take little memory.
func TestSilentStrangers(t *testing.T) {
	key := peer.NewSecret()
	p := withKeys(t, map[string]peer.Secret{"a": key, "b": key}, "a", "b")
	first, err := p[0].Dial(t.Context(), "b", peer.Idle)
	must(t, err)
	defer first.Discard()
	memory := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int((m.HeapInuse + m.StackInuse) >> 20)
	}
	before := memory()
	// One full record of a TLS hello that claims to have 64 KiB.
	endless := append([]byte{0x16, 3, 1, 0x40, 0, 1, 0, 0xff, 0xff}, make([]byte, 1<<14-4)...)
	flood := func() (moreMemory int, err error) {
		for k := range 1100 {
			c, err := net.Dial("tcp", first.RemoteAddr().String())
			must(t, err)
			defer c.Close()
			if k%4 > 0 {
				_, _ = c.Write(endless) // the port may have closed it already
			}
		}
		s, err := p[0].Dial(t.Context(), "b", peer.Idle)
		if err != nil {
			return 0, err
		}
		s.Discard()
		return memory() - before, nil
	}

	// A busy machine can miss the handshake's deadline. A port that keeps members out does so after every flood.
	more, err := flood()
	for tries := 1; tries < 5 && errors.Is(err, peer.ErrSlow); tries++ {
		more, err = flood()
	}
	if err != nil {
		t.Fatalf("a member is kept out: %v", err)
	}
	t.Logf("the strangers take %d MiB", more)
	if more > 64 {
		t.Error("they may take 64 MiB")
	}
}

// A machine whose invitation nobody knows is told so and nothing else, and what it says of
// itself has no effect.
func TestUninvited(t *testing.T) {
	key := peer.NewSecret()
	var members *book
	p := ports(t, func(c *peer.Config) {
		if c.Name == "a" {
			c.Identity, members = identity(t, key), c.Members.(*book)
			return
		}
		id, err := peer.NewInvited(peer.NewSecret(), peer.NewInvitation(key.Public()))
		must(t, err)
		c.Identity = id
	}, "a", "spy")
	p[0].HandleStream(peer.Join, func(s *peer.Stream) { s.Discard(); t.Error("the machine is served") })
	p[0].Serve()
	p[0].Open()
	for _, kind := range []peer.Kind{peer.Join, peer.Idle} {
		_, err := p[1].Dial(t.Context(), "a", kind)
		if !peer.IsStranger(err) || strings.Contains(err.Error(), "node a") {
			t.Errorf("the machine gets %v", err)
		}
	}
	members.mu.Lock()
	defer members.mu.Unlock()
	if len(members.heard) > 0 {
		t.Errorf("it counts as a sign of life of %v", members.heard)
	}
}
