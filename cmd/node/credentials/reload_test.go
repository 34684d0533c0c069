package credentials_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
)

// selfSigned returns a certificate and its key in PEM.
func selfSigned(t *testing.T, serial int64, life time.Duration) (cert, key []byte) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotAfter: time.Now().Add(life)}
	cert, err = x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	key, err = x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
}

// lines is a log that a test reads after [synctest.Wait].
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestChangedFilesAreReloaded(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		cfg := &config.Config{TrafficCert: filepath.Join(dir, "cert.pem"), TrafficKey: filepath.Join(dir, "key.pem")}
		write := func(file string, content []byte) { must(t, os.WriteFile(file, content, 0o600)) }
		cert, key := selfSigned(t, 1, time.Hour)
		write(cfg.TrafficCert, cert)
		write(cfg.TrafficKey, key)

		log := make(lines, 100)
		certs := credentials.NewCertificates(cfg, nil, slog.New(slog.NewTextHandler(log, nil)))
		must(t, certs.LoadTraffic())
		go certs.WatchFiles(t.Context())

		want := func(step string, serial int64, logged ...string) {
			t.Helper()
			//archtest:ok virtual time of testing/synctest: nothing waits
			synctest.Sleep(time.Minute)

			pair, _ := certs.TrafficTLS().GetCertificate(nil)
			if got := pair.Leaf.SerialNumber.Int64(); got != serial {
				t.Errorf("%s: certificate %d is served, want %d", step, got, serial)
			}
			if len(log) != len(logged) {
				t.Fatalf("%s: %d lines were logged, want %q", step, len(log), logged)
			}
			for _, text := range logged {
				if line := <-log; !strings.Contains(line, text) {
					t.Errorf("%s: logged %q, want %q", step, line, text)
				}
			}
		}
		want("unchanged", 1)

		cert, key = selfSigned(t, 2, time.Hour)
		write(cfg.TrafficCert, cert)
		want("only the certificate is new", 1, "keeping the previous one")

		must(t, os.Remove(cfg.TrafficKey))
		want("the key is missing", 1, "keeping the previous one")

		write(cfg.TrafficKey, key)
		want("both are new", 2, "reloaded")

		cert, key = selfSigned(t, 3, -time.Hour)
		write(cfg.TrafficCert, cert)
		write(cfg.TrafficKey, key)
		want("the new one has expired", 2, "expired on")
	})
}
