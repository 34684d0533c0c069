package config

import (
	"os"

	"github.com/spf13/pflag"
)

// Webhook is the part of [Config] for machines of a provisioner.
type Webhook struct{ URL, KeyFile, CAFile string }

func (c *Webhook) flags(f *pflag.FlagSet) {
	f.StringVar(&c.URL, "webhook-url", c.URL, "URL of the provisioner that starts and stops machines: https://HOST/PATH or unix:///PATH; must be the same on all nodes")
	f.StringVar(&c.KeyFile, "webhook-key-file", c.KeyFile, "file with the key that signs requests to the provisioner and its responses")
	f.StringVar(&c.CAFile, "webhook-ca-file", c.CAFile, "PEM file of the CA that signed the provisioner's certificate (default: the system CAs)")
}

func (c *Webhook) check(bad reportFunc) {
	if *c != (Webhook{}) && (c.URL == "" || c.KeyFile == "") {
		bad("webhook-url", "and --webhook-key-file are both required for the webhook driver")
	}
	if info, err := os.Stat(c.KeyFile); err == nil && info.Mode()&0o004 != 0 {
		bad("webhook-key-file", "is world-readable, so instances can read it; run chmod 600 %s", c.KeyFile)
	}
}
