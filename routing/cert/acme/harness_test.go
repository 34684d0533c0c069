package acme_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/cert/acme"
)

// patience ends a test that waits in vain.
const patience = 2 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster is a secured cluster with one node, whose clock tests can advance. Its vault only labels values.
type cluster struct {
	*fsmtest.Cluster
	t      *testing.T
	ca     *pebble
	timing acme.Timing
	ahead  atomic.Int64
	term   uint64
	// onPropose is called before and after each of the leader's commands.
	onPropose func()
	// frozen makes one node never answer a challenge.
	frozen bool
	asked  sync.Map // tokens that the nodes were asked for
}

func newCluster(t *testing.T, id string, ca *pebble) *cluster { return newClusterAhead(t, id, ca, 0) }

// newClusterAhead returns a cluster whose clock differs from the CA's.
func newClusterAhead(t *testing.T, id string, ca *pebble, ahead time.Duration) *cluster {
	c := &cluster{Cluster: fsmtest.New(), t: t, ca: ca, onPropose: func() {}}
	c.ahead.Store(int64(ahead))
	c.timing = acme.Timing{Plan: 5 * time.Millisecond, Poll: 4 * time.Millisecond, Request: patience, Turn: patience}
	c.Clock = func() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

	c.Must(fsm.InitCluster{ID: id}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.CloseCluster{Key: make([]byte, 32), Vault: []byte{1}, DataKey: id})
	c.Node(fsm.Node{Name: "n1", HTTP: "127.0.0.1:80", HTTPS: "127.0.0.1:443"})
	return c
}

// configured returns a cluster that is set up for a new CA.
func configured(t *testing.T) *cluster {
	c := newCluster(t, "c", newPebble(t))
	c.configure(c.ca.settings())
	return c
}

func (c *cluster) configure(settings fsm.ACMESettings) {
	c.Must(fsm.ConfigureACME{Settings: settings, Reissue: true})
}

func (c *cluster) serve(group string, hosts ...string) {
	c.Group(group, &fsm.Service{Hosts: hosts, HTTPS: &fsm.HTTPS{}})
}

func (c *cluster) advanceTo(at time.Time) { c.ahead.Add(int64(max(0, at.Sub(c.Now())))) }

func (c *cluster) SealSecret(_ context.Context, name string, value []byte) (fsm.PutSecret, error) {
	return fsm.PutSecret{Secret: name, Key: c.State().ClusterID(), Sealed: append([]byte(name+":"), value...)}, nil
}

func (c *cluster) OpenSecret(_ context.Context, s *fsm.Secret) ([]byte, error) {
	value, named := bytes.CutPrefix(s.Sealed, []byte(s.Name+":"))
	if !named || s.Key != c.State().ClusterID() {
		return nil, errors.New("was encrypted by another cluster")
	}
	return value, nil
}

func (c *cluster) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	c.onPropose()
	defer c.onPropose()
	return c.Cluster.Propose(ctx, cmd)
}

// Lacking makes the node answer a committed challenge only from the second question on, so a leader that does not
// wait fails the validation.
func (c *cluster) Lacking(_ context.Context, host string, challenge fsm.Challenge) []string {
	_, askedBefore := c.asked.LoadOrStore(challenge.Token, true)
	order := c.row(host).Order
	if !askedBefore || order == nil || order.Challenge == nil {
		return []string{"n1"}
	}

	c.ca.challenges.Store(host, *order.Challenge)
	if c.frozen {
		return []string{"n2"}
	}
	return nil
}

// lead runs a leader in a new term until ctx ends. The function that it returns stops it and waits for it.
func (c *cluster) lead(ctx context.Context) (stop func()) {
	metrics, err := acme.NewMetrics(prometheus.NewRegistry())
	must(c.t, err)
	loop := &acme.Loop{
		Cluster: c, Nodes: c, Transport: acme.LoopbackTransport(new(net.Dialer).DialContext), Timing: c.timing, Metrics: metrics,
		Log: slog.New(slog.NewTextHandler(c.t.Output(), nil)),
	}

	c.term++
	c.SetTerm(c.term)
	term := c.term

	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		if err := loop.Run(ctx, term); err != nil {
			c.t.Error(err)
		}
	})

	stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

func (c *cluster) start() (stop func()) { return c.lead(c.t.Context()) }

func (c *cluster) row(host string) *fsm.Certificate {
	if row, exists := c.State().Certificates.Get(host); exists {
		return row
	}
	return &fsm.Certificate{}
}

func (c *cluster) account() *fsm.ACMEAccount {
	settings, _ := c.State().ACME()
	if account, exists := c.State().ACMEAccounts.Get(settings.Directory); exists {
		return account
	}
	return &fsm.ACMEAccount{}
}

// holds waits for a condition on the state, and reports false if ctx ends first.
func (c *cluster) holds(ctx context.Context, condition func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	from := c.State().Index()
	if condition() {
		return true
	}
	for _, err := range c.Watch(ctx, from) {
		if err != nil || condition() {
			return err == nil
		}
	}
	return false
}

func (c *cluster) until(what string, condition func() bool) {
	c.t.Helper()
	if !c.holds(c.t.Context(), condition) {
		c.t.Fatalf("waited in vain for %s", what)
	}
}

// certificate waits until a host has a certificate other than old, which may be nil, and checks it against its key.
func (c *cluster) certificate(host string, old *fsm.IssuedCertificate) *fsm.IssuedCertificate {
	c.t.Helper()
	c.until("a certificate for "+host, func() bool {
		current := c.row(host).Current
		return current != nil && (old == nil || current.Fingerprint != old.Fingerprint)
	})

	current := c.row(host).Current
	key, err := c.OpenSecret(c.t.Context(), current.Key.AsSecret(fsm.CertificateKeyName(host)))
	must(c.t, err)
	pair, err := tls.X509KeyPair([]byte(current.Chain), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	must(c.t, err)
	must(c.t, pair.Leaf.VerifyHostname(host))
	return current
}

// failure waits until a host has failed with a code.
func (c *cluster) failure(host, code string) (found *fsm.CertificateFailure) {
	c.t.Helper()
	c.until(host+" to fail with "+code, func() bool {
		found = c.row(host).Failure
		return found != nil && found.Code == code
	})
	return found
}

func (c *cluster) accountFailure(code string) (found *fsm.CertificateFailure) {
	c.t.Helper()
	c.until("the account to fail with "+code, func() bool {
		found = c.account().Failure
		return found != nil && found.Code == code && !found.RetryAt.IsZero()
	})
	return found
}

func (c *cluster) expectOrders(host string, want int) {
	c.t.Helper()
	if got := c.ca.orders(host); got != want {
		c.t.Errorf("%d orders for %s, want %d", got, host, want)
	}
}

// restore replaces the state by a snapshot's.
func (c *cluster) restore(snapshot *fsm.State) {
	for cmd := range snapshot.ForBackup(nil).RestoreCommands() {
		c.Must(cmd)
	}
}
