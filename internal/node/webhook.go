package node

import (
	"bytes"
	"crypto/x509"
	"os"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/webhook"
)

// WebhookConfig is the part of [Config] for machines of a provisioner.
type WebhookConfig struct{ URL, KeyFile, CAFile string }

func (c *WebhookConfig) flags(f *pflag.FlagSet) {
	f.StringVar(&c.URL, "webhook-url", c.URL, "provisioner that starts and stops machines: https://HOST/PATH or unix:///PATH; the same one on all nodes")
	f.StringVar(&c.KeyFile, "webhook-key-file", c.KeyFile, "file of the key that signs the calls to the provisioner and its answers")
	f.StringVar(&c.CAFile, "webhook-ca-file", c.CAFile, "PEM file of the authority of the provisioner's certificate (default: those of the system)")
}

func (c *WebhookConfig) check(bad func(flag, format string, args ...any)) {
	if *c != (WebhookConfig{}) && (c.URL == "" || c.KeyFile == "") {
		bad("webhook-url", "and --webhook-key-file are both required for a provisioner")
	}
	if info, err := os.Stat(c.KeyFile); err == nil && info.Mode()&0o004 != 0 {
		bad("webhook-key-file", "can be read by every user, and so by instances; run chmod 600 %s", c.KeyFile)
	}
}

func (n *Node) addWebhookDriver() error {
	c := n.cfg.Webhook
	if c.URL == "" {
		return nil
	}
	key, err := os.ReadFile(c.KeyFile)
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "configuration", "", "--webhook-key-file cannot be read: %v", err)
	}
	cfg := webhook.Config{URL: c.URL, Key: bytes.TrimSpace(key), Cluster: func() string { return n.cluster.State().ClusterID() }}
	if cfg.Roots, err = readRoots("webhook-ca-file", c.CAFile); err != nil {
		return err
	}
	d, err := webhook.New(cfg)
	if err == nil {
		n.drivers = append(n.drivers, d)
	}
	return err
}

// readRoots returns the certificate authorities in the file that a flag names; nil without a file.
func readRoots(flag, file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	roots := x509.NewCertPool()
	if pem, err := os.ReadFile(file); err != nil || !roots.AppendCertsFromPEM(pem) {
		return nil, fsm.Errorf(fsm.Invalid, "configuration", "", "--%s %q must be a readable file of PEM certificates", flag, file)
	}
	return roots, nil
}
