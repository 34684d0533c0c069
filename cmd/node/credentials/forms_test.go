package credentials_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
)

func TestClusterKeyInEveryForm(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir()) // macOS ignores the other
	file := filepath.Join(t.TempDir(), "cluster.key")
	want := peer.NewSecret().Text()

	for _, form := range textfiletest.Forms(want + "\n") {
		must(t, os.WriteFile(file, form.Data, 0o600))
		got, err := keyOf(t, config.Config{DataDir: t.TempDir(), ClusterKeyFile: file})
		if got != want {
			t.Errorf("%s: got %q, %v", form.Name, got, err)
		}
	}
}

func TestCertificateInEveryForm(t *testing.T) {
	leaf, key := selfSigned(t, 1, time.Hour)
	issuer, _ := selfSigned(t, 2, time.Hour)
	all := string(leaf) + string(issuer) + string(key)

	forms := append(textfiletest.Forms(all),
		textfiletest.Form{Name: "comment in Latin-1", Data: []byte("subject=Zo\xeb\n" + all)},
		textfiletest.Form{Name: "joined files", Data: []byte("\ufeff" + string(leaf) + "\ufeff" + string(issuer) + string(key))})
	file := filepath.Join(t.TempDir(), "site.pem")

	for _, form := range forms {
		must(t, os.WriteFile(file, form.Data, 0o600))
		certs := credentials.NewCertificates(&config.Config{TrafficCert: file, TrafficKey: file}, nil, slog.New(slog.DiscardHandler))
		if err := certs.LoadTraffic(); err != nil {
			t.Errorf("%s: %v", form.Name, err)
			continue
		}

		pair, _ := certs.TrafficTLS().GetCertificate(nil)
		if len(pair.Certificate) != 2 {
			t.Errorf("%s: the chain has %d certificates", form.Name, len(pair.Certificate))
		}
	}
}
