package config_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

func TestRefusedPrometheusSettings(t *testing.T) {
	for want, p := range map[string]config.Prometheus{
		"must be a URL":                {URL: "prometheus:9090"},
		"must not contain credentials": {URL: "http://me:hunter2@prometheus"},
		"auth-file cannot be read":     {URL: "http://prometheus", AuthFile: "/no/such/file"},
		"tenant must be printable":     {URL: "http://prometheus", Tenant: "a\nb"},
		"must be the name of a header": {URL: "http://prometheus", Tenant: "a", TenantHeader: "Tenant: a"},
		"requires --prometheus-tenant": {URL: "http://prometheus", TenantHeader: "Tenant"},
	} {
		_, err := normalised(config.Config{Prometheus: p})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
