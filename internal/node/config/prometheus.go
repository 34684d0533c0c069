package config

import (
	"net/url"
	"os"
	"strings"

	"github.com/spf13/pflag"
)

// Prometheus is the part of [Config] for the queries of policies.
type Prometheus struct{ URL, AuthFile, CAFile string }

func (c *Prometheus) flags(f *pflag.FlagSet) {
	f.StringVar(&c.URL, "prometheus-url", c.URL, "Prometheus that answers the queries of policies, such as http://prometheus:9090; the same on all nodes")
	f.StringVar(&c.AuthFile, "prometheus-auth-file", c.AuthFile, "file of a bearer token for Prometheus, or of USER:PASSWORD")
	f.StringVar(&c.CAFile, "prometheus-ca-file", c.CAFile, "PEM file of the authority of Prometheus' certificate (default: those of the system)")
}

func (c *Prometheus) check(bad reportFunc) {
	if *c == (Prometheus{}) {
		return
	}
	switch u, err := url.Parse(c.URL); {
	case err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") || strings.ContainsAny(c.URL, "?#"):
		bad("prometheus-url", "must be a URL such as http://prometheus:9090")
	case u.User != nil:
		bad("prometheus-url", "must not contain credentials; put USER:PASSWORD into --prometheus-auth-file")
	}
	switch info, err := os.Stat(c.AuthFile); {
	case c.AuthFile == "":
	case err != nil:
		bad("prometheus-auth-file", "cannot be read: %v", err)
	case info.Mode()&0o004 != 0:
		bad("prometheus-auth-file", "can be read by every user, and so by instances; run chmod 600 %s", c.AuthFile)
	}
}
