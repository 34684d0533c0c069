package config

import (
	"os"

	"github.com/spf13/pflag"
)

// Webhook is the part of [Config] for machines of a provisioner.
type Webhook struct{ URL, KeyFile, CAFile string }

func (c *Webhook) flags(f *pflag.FlagSet) {
	f.StringVar(&c.URL, "webhook-url", c.URL, "provisioner that starts and stops machines: https://HOST/PATH or unix:///PATH; the same one on all nodes")
	f.StringVar(&c.KeyFile, "webhook-key-file", c.KeyFile, "file of the key that signs the calls to the provisioner and its answers")
	f.StringVar(&c.CAFile, "webhook-ca-file", c.CAFile, "PEM file of the authority of the provisioner's certificate (default: those of the system)")
}

func (c *Webhook) check(bad reportFunc) {
	if *c != (Webhook{}) && (c.URL == "" || c.KeyFile == "") {
		bad("webhook-url", "and --webhook-key-file are both required for a provisioner")
	}
	if info, err := os.Stat(c.KeyFile); err == nil && info.Mode()&0o004 != 0 {
		bad("webhook-key-file", "can be read by every user, and so by instances; run chmod 600 %s", c.KeyFile)
	}
}
