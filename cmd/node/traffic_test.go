package node_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// writeCertificate writes a self-signed certificate and its key to one file.
func writeCertificate(t *testing.T, file string, serial int64) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(serial)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)

	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	must(t, os.WriteFile(file, text, 0o600))
}

func TestTrafficCertificateIsReloaded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "traffic.pem")
	writeCertificate(t, file, 1)
	gossip := harness.FreeAddr(t)
	cfg := config.Config{
		Name: "n1", DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", TrafficAddr: "127.0.0.1:0", RedisAddr: "127.0.0.1:0", RedisClusterAddr: "127.0.0.1:0",
		PeerAddr: harness.FreeAddr(t), GossipAddr: gossip, BootstrapExpect: 1, Join: []string{gossip}, Logger: slog.New(slog.DiscardHandler),
		TrafficCert: file, TrafficKey: file,
	}.WithDefaults()
	n, err := node.New(cfg, node.Environment{Drivers: []driver.Driver{fake.New("process", fake.Hooks{})}})
	must(t, err)
	defer func() { must(t, n.Stop(context.Background())) }()
	must(t, n.Start(t.Context()))
	eventually(t, "the node has started", n.HasStarted)

	wantSerial := func(want int64) {
		t.Helper()
		c, err := tls.Dial("tcp", n.Traffic(), &tls.Config{InsecureSkipVerify: true})
		must(t, err)
		defer c.Close()

		got := c.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
		if got != want {
			t.Errorf("the traffic port has certificate %d, want %d", got, want)
		}
	}
	wantSerial(1)

	writeCertificate(t, file, 2)
	must(t, n.Reload())
	wantSerial(2)

	must(t, os.WriteFile(file, []byte("half written"), 0o600))
	err = n.Reload()
	if err == nil || !strings.Contains(err.Error(), "traffic certificate") {
		t.Errorf("a broken file: got %v", err)
	}
	wantSerial(2)
}
