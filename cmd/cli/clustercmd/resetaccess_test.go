package clustercmd_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/clustercmd"
)

func TestResetNamesEveryCredential(t *testing.T) {
	certificates := []client.Certificate{{Host: "acme.test", Fingerprint: "ab"}, {Host: "own.test", Secret: "own-tls", Fingerprint: "cd"}}
	const cookies, account, ordered = "session cookies", "the ACME account", "certificates of acme.test"

	for name, c := range map[string]struct {
		acme           client.ACMEStatus
		isPartial      bool
		replaced, left []string
	}{
		"current": {client.ACMEStatus{Configured: true, EABKeyID: "kid-1"}, false, []string{cookies, account, ordered}, []string{"account kid-1", "used before"}},
		"paused":  {client.ACMEStatus{Configured: true, Paused: true}, false, []string{cookies}, []string{"orders are paused"}},
		"unread":  {client.ACMEStatus{}, true, []string{cookies}, []string{"certificate renew", "could not be read"}},
	} {
		replaced, left := clustercmd.CredentialsFate([]string{"db", "own-tls"}, certificates, c.acme, c.isPartial)
		if len(replaced) != len(c.replaced) {
			t.Fatalf("%s: replaces %q", name, replaced)
		}
		for k, text := range c.replaced {
			if !strings.Contains(replaced[k], text) {
				t.Errorf("%s: %q lacks %q", name, replaced[k], text)
			}
		}
		for _, text := range append(c.left, "certificates in the secrets own-tls:", "the secrets db:", "running instances") {
			if !strings.Contains(strings.Join(left, "\n"), text) {
				t.Errorf("%s: %q lacks %q", name, left, text)
			}
		}
	}
}
