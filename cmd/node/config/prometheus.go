package config

import (
	"net/url"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/pflag"
)

// Prometheus is the part of [Config] for the queries of policies.
type Prometheus struct{ URL, AuthFile, CAFile, Tenant, TenantHeader string }

func (c *Prometheus) flags(f *pflag.FlagSet) {
	f.StringVar(&c.URL, "prometheus-url", c.URL, "URL of the Prometheus server that scaling policies query, such as http://prometheus:9090; must be the same on all nodes")
	f.StringVar(&c.AuthFile, "prometheus-auth-file", c.AuthFile, "file with a bearer token or USER:PASSWORD for Prometheus")
	f.StringVar(&c.CAFile, "prometheus-ca-file", c.CAFile, "PEM file of the CA that signed the Prometheus server's certificate (default: the system CAs)")
	f.StringVar(&c.Tenant, "prometheus-tenant", c.Tenant, "tenant ID to send with each query, for multi-tenant stores such as Mimir, Cortex and Thanos")
	f.StringVar(&c.TenantHeader, "prometheus-tenant-header", c.TenantHeader, "header that carries --prometheus-tenant, such as THANOS-TENANT (default X-Scope-OrgID)")
}

func (c *Prometheus) check(bad reportFunc) {
	if *c == (Prometheus{}) {
		return
	}
	switch u, err := url.Parse(c.URL); {
	case err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") || strings.ContainsAny(c.URL, "?#"):
		bad("prometheus-url", "must be a URL such as http://prometheus:9090")
	case u.User != nil:
		bad("prometheus-url", "must not contain credentials; put USER:PASSWORD in --prometheus-auth-file")
	}
	c.checkTenant(bad)
	switch info, err := os.Stat(c.AuthFile); {
	case c.AuthFile == "":
	case err != nil:
		bad("prometheus-auth-file", "cannot be read: %v", err)
	case info.Mode()&0o004 != 0:
		bad("prometheus-auth-file", "is world-readable, so instances can read it; run chmod 600 %s", c.AuthFile)
	}
}

var (
	headerName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)
	tenantID   = regexp.MustCompile(`^[!-~]*$`)
)

func (c *Prometheus) checkTenant(bad reportFunc) {
	if !tenantID.MatchString(c.Tenant) {
		bad("prometheus-tenant", "must be printable ASCII without spaces")
	}

	switch {
	case c.TenantHeader == "":
	case !headerName.MatchString(c.TenantHeader):
		bad("prometheus-tenant-header", "must be the name of a header, such as THANOS-TENANT")
	case c.Tenant == "":
		bad("prometheus-tenant-header", "requires --prometheus-tenant")
	}
}
