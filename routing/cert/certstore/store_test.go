package certstore_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/cert/certstore"
)

const (
	shop    = "shop.example.com"
	blog    = "blog.example.com"
	dataKey = "k1"
	account = "https://127.0.0.1/account/1"
)

// world is a secured cluster with an ACME account. It seals a value by putting its name in front.
type world struct {
	*fsmtest.Cluster
	t *testing.T

	keyless atomic.Bool // the node waits for the cluster key
	opened  atomic.Int64
	log     lockedBuffer
}

type lockedBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) count(text string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), text)
}

func newWorld(t *testing.T, hosts ...string) *world {
	const directory = "https://127.0.0.1/dir"
	w := &world{Cluster: fsmtest.New(), t: t}
	w.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), Vault: []byte("vault"), DataKey: dataKey})
	w.Must(fsm.ConfigureACME{Settings: fsm.ACMESettings{Directory: directory, Email: "ops@example.com"}})
	w.Must(fsm.RecordACMEAccount{Term: fsmtest.Term, Account: fsm.ACMEAccount{Directory: directory, URL: account, Key: seal(fsm.AccountKeyName, []byte("key"))}})
	w.serve(hosts...)
	return w
}

func seal(name string, value []byte) fsm.Sealed {
	return fsm.Sealed{Key: dataKey, Data: append([]byte(name), value...)}
}

func (w *world) OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error) {
	w.opened.Add(1)
	if w.keyless.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	value, ok := bytes.CutPrefix(s.Sealed, []byte(s.Name))
	if !ok {
		return nil, errors.New("was encrypted by another cluster")
	}
	return value, nil
}

func (w *world) serve(hosts ...string) {
	w.Group("web", &fsm.Service{Hosts: hosts, HTTPS: &fsm.HTTPS{}})
}

// start returns a store that follows the world until the test ends.
func (w *world) start(challengesOnly bool) *certstore.Store {
	s := certstore.New(certstore.Config{Cluster: w, ChallengesOnly: challengesOnly, Logger: slog.New(slog.NewTextHandler(&w.log, nil))})
	s.Load(w.t.Context())
	go s.Run(w.t.Context())
	return s
}

// settle lets the store's loop make its passes and retries.
func settle() {
	//archtest:ok virtual time of testing/synctest: nothing waits
	synctest.Sleep(10 * time.Second)
}

func (w *world) fence(host string) fsm.CertificateFence {
	f := fsm.CertificateFence{Term: fsmtest.Term, Host: host}
	if row, exists := w.State().Certificates.Get(host); exists {
		f.Revision = row.Revision
	}
	return f
}

func (w *world) order(host string, key fsm.Sealed, c *fsm.Challenge) {
	order := fsm.CertificateOrder{URL: fmt.Sprint("https://127.0.0.1/order/", w.State().Index()), Account: account, Key: key, Challenge: c}
	w.Must(fsm.RecordOrder{Fence: w.fence(host), Order: order})
}

func newKey() (ed25519.PrivateKey, []byte) {
	_, key, _ := ed25519.GenerateKey(rand.Reader)
	der, _ := x509.MarshalPKCS8PrivateKey(key)
	return key, der
}

// issue gives a host a certificate, and returns its fingerprint. With a wrong key, the row has that instead of the right one.
func (w *world) issue(host string, wrong ...fsm.Sealed) string {
	key, der := newKey()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{host}, NotBefore: time.Unix(9e8, 0), NotAfter: time.Unix(1e9, 0)}
	leaf, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		w.t.Fatal(err)
	}

	w.order(host, append(wrong, seal(fsm.CertificateKeyName(host), der))[0], nil)
	issued := fsm.IssuedCertificate{
		Chain:       string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf})),
		Fingerprint: fmt.Sprintf("%x", sha256.Sum256(leaf)), NotBefore: template.NotBefore, NotAfter: template.NotAfter,
	}
	w.Must(fsm.RecordCertificate{Fence: w.fence(host), Certificate: issued})
	return issued.Fingerprint
}

func wantServed(t *testing.T, s *certstore.Store, host, want string) {
	t.Helper()
	served := ""
	if c := s.Certificate(host); c != nil {
		served = fmt.Sprintf("%x", sha256.Sum256(c.Certificate[0]))
	}
	if served != want || s.Fingerprint(host) != want {
		t.Errorf("for %s the store serves %q and reports %q, want %q", host, served, s.Fingerprint(host), want)
	}
}

func TestFollowsTheState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, shop, blog)
		first, other := w.issue(shop), w.issue(blog)
		s := w.start(false)
		wantServed(t, s, shop, first)

		renewed := w.issue(shop)
		settle()
		wantServed(t, s, shop, renewed)
		if opened := w.opened.Load(); opened != 3 {
			t.Errorf("three certificates took %d openings", opened)
		}

		w.serve(blog)
		settle()
		if !w.State().Certificates.Has(shop) {
			t.Fatal("the row of the released host is gone, so this test proves nothing")
		}
		wantServed(t, s, shop, "")
		wantServed(t, s, blog, other)

		want := `
# HELP paceline_certificate_expiry_timestamp_seconds When the certificate that this node serves for a host expires, as a Unix time.
# TYPE paceline_certificate_expiry_timestamp_seconds gauge
paceline_certificate_expiry_timestamp_seconds{host="blog.example.com"} 1e+09
`
		if err := testutil.CollectAndCompare(s, strings.NewReader(want), "paceline_certificate_expiry_timestamp_seconds"); err != nil {
			t.Error(err)
		}

		restored := newWorld(t, blog)
		for restored.State().Index() <= w.State().Index() {
			restored.Template()
		}
		w.Replace(restored.State())
		settle()
		wantServed(t, s, blog, "")
	})
}

func TestKeepsTheLastGoodCertificate(t *testing.T) {
	_, otherKey := newKey()
	for name, key := range map[string]fsm.Sealed{
		"of another cluster": seal("foreign", otherKey),
		"mismatched":         seal(fsm.CertificateKeyName(shop), otherKey),
		"no key":             seal(fsm.CertificateKeyName(shop), []byte("text")),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, shop, blog)
				good := w.issue(shop)
				s := w.start(false)

				w.issue(shop, key)
				other := w.issue(blog)
				settle()
				wantServed(t, s, shop, good)
				wantServed(t, s, blog, other)
				if warnings := w.log.count("serving the previous one"); warnings != 1 {
					t.Errorf("got %d warnings, want 1", warnings)
				}

				restarted := w.start(false)
				wantServed(t, restarted, blog, other)
				if !restarted.Loaded() {
					t.Error("one bad key keeps the node unready")
				}
			})
		})
	}
}

func TestWaitsForTheClusterKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, shop, blog)
		w.issue(blog)
		want := w.issue(shop)
		w.keyless.Store(true)
		s := w.start(false)
		if s.Loaded() || w.opened.Load() > 2 { // Run may have begun its pass
			t.Errorf("loaded is %t after %d attempts", s.Loaded(), w.opened.Load())
		}

		w.order(blog, seal("key", nil), &fsm.Challenge{Type: fsm.ChallengeHTTP, Token: "tok", KeyAuthorization: "tok.print"})
		settle()
		if s.ChallengeToken(blog) != "tok" {
			t.Error("the challenge waits for the key")
		}

		w.keyless.Store(false)
		settle()
		wantServed(t, s, shop, want)
		if !s.Loaded() {
			t.Error("the store is not loaded")
		}
	})
}

// A new node is ready while there is nothing to load, but not while it opens the keys that it has just received.
func TestLoadedOfANewNode(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		w := newWorld(t, shop)
		w.Unconfirmed.Store(!confirmed)
		s := certstore.New(certstore.Config{Cluster: w})
		s.Load(t.Context())
		if !s.Loaded() {
			t.Error("a store with nothing to load is not loaded")
		}

		w.issue(shop)
		if s.Loaded() != confirmed {
			t.Errorf("confirmed is %t, and loaded is not", confirmed)
		}
	}
}

func TestChallenges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, shop, blog)
		w.issue(shop)
		w.order(shop, seal("key", nil), &fsm.Challenge{Type: fsm.ChallengeHTTP, Token: "one", KeyAuthorization: "one.print"})
		w.order(blog, seal("key", nil), &fsm.Challenge{Type: fsm.ChallengeTLSALPN, Token: "two", KeyAuthorization: "two.print"})
		s := w.start(true)
		if w.opened.Load() != 0 || !s.Loaded() {
			t.Errorf("a store for challenges opened %d keys, and loaded is %t", w.opened.Load(), s.Loaded())
		}

		for ask, want := range map[[2]string]string{{shop, "one"}: "one.print", {shop, "two"}: "", {blog, "one"}: "", {blog, "two"}: ""} {
			if got, ok := s.HTTPChallenge(ask[0], ask[1]); got != want || ok != (want != "") {
				t.Errorf("HTTP-01 for %v: got %q, %t", ask, got, ok)
			}
		}

		pair := s.ALPNChallenge(blog)
		if pair == nil || s.ALPNChallenge(shop) != nil {
			t.Fatal("TLS-ALPN-01 is not answered for exactly its host")
		}
		digest := sha256.Sum256([]byte("two.print"))
		if pair.Leaf.VerifyHostname(blog) != nil || !bytes.Contains(pair.Leaf.Raw, digest[:]) {
			t.Error("the challenge's certificate lacks the host or the key authorization")
		}

		w.serve(shop)
		settle()
		if s.ALPNChallenge(blog) != nil || s.ChallengeToken(blog) != "" || s.ChallengeToken(shop) != "one" {
			t.Error("the challenges do not follow the hosts")
		}
	})
}

func TestAnchor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, shop, blog)
		go func() { _ = certstore.Anchor(w)(t.Context(), fsmtest.Term) }()
		wantEntries := func(after string, want uint64) {
			t.Helper()
			before := w.State().Index()
			settle()
			if got := w.State().Index() - before; got != want {
				t.Errorf("%d entries follow %s, want %d", got, after, want)
			}
		}
		wantEntries("no certificate", 0)

		w.issue(shop)
		w.issue(blog)
		wantEntries("two certificates", 1)

		w.Template()
		wantEntries("another write", 0)
	})
}
