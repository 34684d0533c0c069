package httpapi_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

const (
	testDirectory = "https://127.0.0.1:1/directory"
	asAdmin       = "Authorization: Bearer " + adminToken
)

// unsealed stores values as they are.
type unsealed struct{ httpapi.Secrets }

func (unsealed) SealSecret(_ context.Context, name string, value []byte) (fsm.PutSecret, error) {
	return fsm.PutSecret{Secret: name, Sealed: slices.Clone(value)}, nil
}

func (unsealed) DigestSecret(_ context.Context, name string, value []byte) (string, error) {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(name+"\x00"+string(value)))), nil
}

func (unsealed) OpenSecret(_ context.Context, s *fsm.Secret) ([]byte, error) { return s.Sealed, nil }

// servedByTwo has a node with the newest certificate, one with an older one, and one that does not respond.
type servedByTwo struct{}

func (servedByTwo) Fingerprints(context.Context, []string) map[string]map[string]string {
	return map[string]map[string]string{"n1": {"a.example.com": "new"}, "n2": {"a.example.com": "old"}, "n3": nil}
}

// newCertifying is the API of a secured cluster, on a node that learns of others' writes only when it asks.
func newCertifying(t *testing.T) (*api, *behind) {
	lag := &behind{}
	a := newAPI(t, func(c *httpapi.Config) {
		lag.Cluster = c.Cluster.(*httpapitest.Cluster)
		lag.Must(cookieKey(1), fsm.CloseCluster{Key: make([]byte, 32)})
		lag.catchUp()
		c.Cluster, c.Secrets, c.Served, c.TokenFile = lag, unsealed{}, servedByTwo{}, tokenFile(t, goodTokens)
	})
	return a, lag
}

// pemFor returns a self-signed certificate and its key.
func pemFor(t *testing.T, notAfter time.Time, hosts ...string) (certificate, key string) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{DNSNames: hosts, NotBefore: notAfter.AddDate(0, -3, 0), NotAfter: notAfter}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)

	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

func TestSuppliedCertificateIsCheckedAtOnce(t *testing.T) {
	a, _ := newCertifying(t)
	certificate, key := pemFor(t, a.cluster.Now().Add(time.Hour), "a.example.com")
	service := func(hosts string) string { return `"service":{"hosts":[` + hosts + `],"https":{"secret":"tls"}}` }
	refused := func(p client.Problem, text string) {
		t.Helper()
		if !strings.Contains(p.Detail, text) || strings.Contains(p.Detail, "hunter2") {
			t.Errorf("got %q, want %q", p.Detail, text)
		}
	}

	// Each value is set through another node.
	for _, write := range [][3]string{
		{"PUT", "/v1/groups/web", `{"template":"web","minSize":1,"maxSize":5,` + service(`"a.example.com"`) + `}`},
		{"PATCH", "/v1/groups/web", `{` + service(`"a.example.com"`) + `}`},
		{"POST", "/v1/groups/web/deploy", `{"group":{` + service(`"a.example.com"`) + `}}`},
		{"POST", "/v1/plan", files(groupLine("web", "web", 5, ","+service(`"a.example.com"`)))},
	} {
		a.cluster.Must(fsm.PutSecret{Secret: "tls", Sealed: []byte("hunter2")})
		refused(problem(t, a.do(write[0], write[1], write[2], asAdmin), 422, fsm.Invalid), "no PEM data")
	}
	a.cluster.Must(fsm.PutSecret{Secret: "tls", Sealed: []byte(key + certificate)})
	want[any](t, a.do("PATCH", "/v1/groups/web", `{`+service(`"a.example.com"`)+`}`, asAdmin), 200)

	more := `{` + service(`"a.example.com","b.example.com"`) + `}`
	uncovered := problem(t, a.do("PATCH", "/v1/groups/web", more, asAdmin), 422, fsm.Invalid)
	refused(uncovered, "is for a.example.com, not for b.example.com")
	if !strings.HasPrefix(uncovered.Hint, "drop the host b.example.com, or store a certificate that also covers it") {
		t.Errorf("got the hint %q", uncovered.Hint)
	}
	team := a.makeToken(`{"name":"team","role":"deployer","groups":["web"]}`)
	refused(problem(t, a.do("PATCH", "/v1/groups/web", more, team), 403, fsm.Forbidden), "is not accessible")

	const octets = "Content-Type: application/octet-stream"
	other, otherKey := pemFor(t, a.cluster.Now().Add(time.Hour), "b.example.com")
	expired, expiredKey := pemFor(t, a.cluster.Now().Add(-time.Hour), "a.example.com")
	for value, text := range map[string]string{other + otherKey: "not for a.example.com", certificate + otherKey: "does not match", expired + expiredKey: "expired"} {
		refused(problem(t, a.do("PUT", "/v1/secrets/tls", value, asAdmin, octets), 422, fsm.Invalid), text)
	}
	want[any](t, a.do("PUT", "/v1/secrets/tls", certificate+key, asAdmin, octets), 200)
	refused(problem(t, a.do("DELETE", "/v1/secrets/tls", "", asAdmin), 409, fsm.Conflict), "certificate of group web")

	// A certificate that has expired since blocks no deploy.
	a.cluster.Must(fsm.PutSecret{Secret: "tls", Sealed: []byte(expired + expiredKey)})
	want[any](t, a.do("POST", "/v1/groups/web/deploy", `{"group":{"maxSize":6}}`, asAdmin), 200)
}

func TestHostUnderAWildcardPointsToIt(t *testing.T) {
	a, _ := newCertifying(t)
	certificate, key := pemFor(t, a.cluster.Now().Add(time.Hour), "*.corp.test")
	a.cluster.Must(fsm.PutSecret{Secret: "tls", Sealed: []byte(key + certificate)})
	want[any](t, a.do("PATCH", "/v1/groups/web", `{"service":{"hosts":["*.corp.test"],"https":{"secret":"tls"}}}`, asAdmin), 200)

	for host, text := range map[string]string{
		"a.corp.test": "the certificate for *.corp.test covers", "a.b.corp.test": "no service serves", "corp.test": "no service serves",
	} {
		if p := problem(t, a.do("GET", "/v1/certificates/"+host, "", asAdmin), 404, fsm.NotFound); !strings.Contains(p.Detail, text) {
			t.Errorf("got %q, want %q", p.Detail, text)
		}
	}
}

func TestACMESettingsAreMerged(t *testing.T) {
	a, _ := newCertifying(t)
	configure := func(body string) client.ACMEStatus {
		t.Helper()
		return want[client.ACMEStatus](t, a.do("POST", "/v1/acme", body, asAdmin), 200)
	}
	root, key := pemFor(t, a.cluster.Now(), "ca")
	quoted := func(text string) string {
		raw, _ := json.Marshal(text)
		return string(raw)
	}

	index := a.cluster.State().Index()
	for _, body := range []string{
		`{"directory":"http://127.0.0.1:1"}`, `{"directory":"https://user:hunter2@127.0.0.1:1"}`, `{"email":"ops"}`,
		`{"rootCas":"text"}`, `{"rootCas":` + quoted(root+key) + `}`, `{"eabKeyId":"id"}`, `{"eabKeyId":"id","eabKey":"hunter2!"}`,
	} {
		w := a.do("POST", "/v1/acme", body, asAdmin)
		problem(t, w, 422, fsm.Invalid)
		if strings.Contains(w.Body.String(), "hunter2") || a.cluster.State().Index() != index {
			t.Errorf("%s was quoted or proposed: %s", body, w.Body)
		}
	}

	configure(`{"directory":"` + testDirectory + `","rootCas":` + quoted("\ufeff"+root) + `,"eabKeyId":"id","eabKey":"+/8=\r\n"}`)
	got := configure(`{"email":"ops@example.com"}`)
	stored, _ := a.cluster.State().ACME()
	if got.Directory != testDirectory || got.RootCAs != root || got.EABKeyID != "id" || string(stored.EABKey.Data) != "-_8" {
		t.Errorf("omitted fields have changed: %+v", got)
	}

	// This cluster has no leader's loop, so nothing contacts the directory.
	got = configure(`{"directory":""}`)
	if got.Directory != client.LetsEncrypt || got.Email != "ops@example.com" || got.RootCAs != "" || got.EABKeyID != "" {
		t.Errorf("another CA got the settings of the first: %+v", got)
	}
}

func TestStatesOfACertificate(t *testing.T) {
	const host, secretText = "a.example.com", "key-material"
	a, lag := newCertifying(t)
	now := a.cluster.Now()
	sealed := fsm.Sealed{Data: []byte(secretText)}
	fence := func() fsm.CertificateFence {
		f := fsm.CertificateFence{Term: fsmtest.Term, Host: host}
		if row, exists := a.cluster.State().Certificates.Get(host); exists {
			f.Revision = row.Revision
		}
		return f
	}
	order := func() {
		a.cluster.Must(fsm.RecordOrder{Fence: fence(), Order: fsm.CertificateOrder{URL: "o", Account: "a", Key: sealed}})
	}
	issue := func(fingerprint string, left time.Duration) {
		order()
		issued := fsm.IssuedCertificate{Chain: "chain", Fingerprint: fingerprint, NotBefore: now.Add(left - 100*time.Hour), NotAfter: now.Add(left)}
		a.cluster.Must(fsm.RecordCertificate{Fence: fence(), Certificate: issued, RenewAt: now.Add(left - 30*time.Hour)})
	}
	fail := func(retry time.Duration) {
		failure := fsm.CertificateFailure{Code: "dns", At: now.Add(-retry), RetryAt: a.cluster.Now().Add(retry)}
		a.cluster.Must(fsm.RecordCertificateFailure{Fence: fence(), Failure: failure, OrderFailed: true})
	}
	expect := func(text string) {
		t.Helper()
		lag.catchUp()
		c := want[client.Certificate](t, a.do("GET", "/v1/certificates/A.example.com.", "", asAdmin), 200)
		code := "-"
		if c.Failure != nil {
			code = c.Failure.Code
		}
		if got := fmt.Sprintf("%s %s blocked=%t working=%t %v", c.State, code, c.Blocked, c.Progress != "", c.ServedBy); got != text {
			t.Errorf("got %q, want %q", got, text)
		}

		for _, path := range []string{"/v1/certificates", "/v1/certificates/" + host, "/v1/acme", "/v1/events", "/v1/state", "/v1/status", "/v1/export"} {
			w := a.do("GET", path, "", asAdmin)
			body := w.Body.String()
			if w.Code != 200 || strings.Contains(body, secretText) || strings.Contains(body, base64.StdEncoding.EncodeToString(sealed.Data)) {
				t.Errorf("%s has failed, or has a key: %d %s", path, w.Code, body)
			}
		}
	}

	want[any](t, a.do("PATCH", "/v1/groups/web", `{"service":{"hosts":["a.example.com","b.example.com"],"https":{}}}`, asAdmin), 200)
	expect("pending notConfigured blocked=true working=false []")
	a.cluster.Must(fsm.ConfigureACME{Settings: fsm.ACMESettings{Directory: testDirectory, EABKeyID: "id", EABKey: &sealed}})
	expect("pending noListener blocked=true working=false []")
	a.cluster.Node(fsm.Node{Name: "n2", Zone: "a", HTTPS: "127.0.0.1:443"})
	a.cluster.Must(fsm.RecordACMEAccount{Term: fsmtest.Term, Account: fsm.ACMEAccount{Directory: testDirectory, URL: "a", Key: sealed}})
	order()
	expect("pending - blocked=false working=true []")
	fail(5 * time.Second)
	expect("failed dns blocked=false working=true []")
	fail(time.Hour)
	expect("failed dns blocked=true working=false []")

	problem(t, a.do("POST", "/v1/certificates/"+host+"/renew", "", a.makeToken(`{"name":"team","role":"deployer","groups":["web"]}`)), 403, fsm.Forbidden)
	want[any](t, a.do("POST", "/v1/certificates/"+host+"/renew", "", asAdmin), 202)
	expect("pending - blocked=false working=true []")
	issue("gone", -time.Hour)
	expect("expired - blocked=false working=true []")
	issue("old", 20*time.Hour)
	fail(time.Hour)
	expect("expiring dns blocked=true working=false [n2]")
	issue("new", 90*time.Hour)
	expect("valid - blocked=false working=false [n1]")

	first := want[client.List[client.Certificate]](t, a.do("GET", "/v1/certificates?group=web&limit=1", "", asAdmin), 200)
	second := want[client.List[client.Certificate]](t, a.do("GET", "/v1/certificates?cursor="+first.Next, "", asAdmin), 200)
	if len(second.Items) != 1 || second.Items[0].Host != "b.example.com" || !slices.Equal(first.Items[0].NotServedBy, []string{"n2", "n3"}) {
		t.Errorf("pages: %+v, %+v", first, second)
	}

	problem(t, a.do("POST", "/v1/acme", `{"directory":"https://127.0.0.1:2"}`, asAdmin), 409, fsm.Conflict)
	want[any](t, a.do("PATCH", "/v1/groups/web", `{"service":{"https":null}}`, asAdmin), 200)
	expect("unused - blocked=false working=false []")

	var types []string
	for _, set := range a.cluster.Changes() {
		for _, e := range httpapi.EventsOf(set) {
			if kind, step, _ := strings.Cut(e.Type, "."); kind == "certificate" || kind == "acme" {
				types = append(types, step)
			}
		}
	}
	if got := strings.Join(types, " "); got != "configured failed failed issued issued failed issued" {
		t.Errorf("events: %s", got)
	}
}

func TestEmptyNodeDoesNotDenyCertificates(t *testing.T) {
	a := newAPI(t)
	a.cluster.Unconfirmed.Store(true)
	for _, path := range []string{"/v1/acme", "/v1/certificates", "/v1/certificates/a.example.com"} {
		problem(t, a.do("GET", path, ""), 503, fsm.Unavailable)
	}
}
