package cli_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// unsealed stores secrets as they are.
type unsealed struct{ httpapi.Secrets }

func (unsealed) SealSecret(_ context.Context, name string, value []byte) (fsm.PutSecret, error) {
	return fsm.PutSecret{Secret: name, Sealed: value}, nil
}

func (unsealed) DigestSecret(_ context.Context, name string, value []byte) (string, error) {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(name+"\x00"+string(value)))), nil
}

func (unsealed) OpenSecret(_ context.Context, s *fsm.Secret) ([]byte, error) { return s.Sealed, nil }

type fakeCAKey struct{}

// fakeCA stands for the leader's orders and for the nodes' listeners. It takes its next step each time that the API has
// read the certificates, so a script decides what each read of a waiting command sees.
type fakeCA struct {
	cluster *httpapitest.Cluster

	mu    sync.Mutex
	steps []string
}

func (f *fakeCA) Fingerprints(_ context.Context, hosts []string) map[string]map[string]string {
	f.mu.Lock()
	defer f.mu.Unlock()

	s := f.cluster.State()
	byHost := map[string]string{}
	for _, host := range hosts {
		if row, exists := s.Certificates.Get(host); exists && row.Current != nil {
			byHost[host] = row.Current.Fingerprint
		}
	}
	byNode := map[string]map[string]string{}
	for name, n := range s.Nodes.All() {
		if n.HTTPS != "" {
			byNode[name] = byHost
		}
	}

	if len(f.steps) > 0 {
		f.take(f.steps[0])
		f.steps = f.steps[1:]
	}
	return byNode
}

// take performs issue:HOST or fail:HOST; any other step does nothing.
func (f *fakeCA) take(step string) {
	c, now, key := f.cluster, time.Now(), fsm.Sealed{Data: []byte{1}}
	verb, host, _ := strings.Cut(step, ":")
	fence := func() fsm.CertificateFence {
		fence := fsm.CertificateFence{Term: fsmtest.Term, Host: host}
		if row, exists := c.State().Certificates.Get(host); exists {
			fence.Revision = row.Revision
		}
		return fence
	}

	switch verb {
	case "fail":
		failure := fsm.CertificateFailure{Code: "dns", Reason: "NXDOMAIN\n\x1b[2Jfor " + host, Remedy: "create a record", At: now, RetryAt: now.AddDate(50, 0, 0)}
		c.Must(fsm.RecordCertificateFailure{Fence: fence(), Failure: failure})
	case "issue":
		if settings, _ := c.State().ACME(); !c.State().ACMEAccounts.Has(settings.Directory) {
			c.Must(fsm.RecordACMEAccount{Term: fsmtest.Term, Account: fsm.ACMEAccount{Directory: settings.Directory, URL: "account", Key: key}})
		}
		c.Must(fsm.RecordOrder{Fence: fence(), Order: fsm.CertificateOrder{URL: "order", Account: "account", Key: key}})

		issued := fsm.IssuedCertificate{Chain: "chain", Fingerprint: fmt.Sprint(c.State().Index()), Issuer: "Test CA", NotBefore: c.Now(), NotAfter: now.AddDate(50, 0, 0)}
		c.Must(fsm.RecordCertificate{Fence: fence(), Certificate: issued, RenewAt: now.AddDate(30, 0, 0)})
	}
}

// ca secure secures the cluster, ca listen adds two nodes with an HTTPS listener, and ca STEP… queues steps of [fakeCA].
func ca(ts *testscript.TestScript, _ bool, args []string) {
	f := ts.Value(fakeCAKey{}).(*fakeCA)
	f.mu.Lock()
	defer f.mu.Unlock()

	switch args[0] {
	case "secure":
		f.cluster.Must(fsm.CloseCluster{Key: make([]byte, 32)})
	case "listen":
		f.cluster.Node(fsm.Node{Name: "n2", Zone: "a", HTTPS: "127.0.0.1:443"})
		f.cluster.Node(fsm.Node{Name: "n3", Zone: "a", HTTPS: "127.0.0.1:443"})
	default:
		f.steps = args
	}
}

// oldnode FIELD points the CLI at a node that knows no certificates, and refuses a field of group web.
func oldnode(ts *testscript.TestScript, _ bool, args []string) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(client.HeaderServedBy, "old")
		w.Header().Set("Content-Type", client.ProblemType)
		switch {
		case r.URL.Path != "/v1/groups/web":
			w.WriteHeader(http.StatusNotFound)
			_, _ = fmt.Fprintf(w, `{"status":404,"code":"not_found","detail":"path \"%s\": does not exist"}`, r.URL.Path)
		case r.Method == http.MethodGet:
			_, _ = fmt.Fprint(w, `{"name":"web"}`)
		default:
			w.WriteHeader(http.StatusUnprocessableEntity)
			_, _ = fmt.Fprintf(w, `{"status":422,"code":"invalid","detail":"body: is not valid","errors":[{"field":%q,"message":"is not a known field"}]}`, args[0])
		}
	}))
	ts.Defer(node.Close)
	ts.Setenv("PACELINE_ENDPOINTS", node.URL)
}
