package node

import (
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/promquery"
)

// newQuerier returns nil if no Prometheus is configured.
func newQuerier(c config.Prometheus) (scaling.Querier, error) {
	roots, err := readRoots("prometheus-ca-file", c.CAFile)
	if err != nil || c.URL == "" {
		return nil, err
	}
	return promquery.New(promquery.Config{URL: c.URL, AuthFile: c.AuthFile, Roots: roots, Tenant: c.Tenant, TenantHeader: c.TenantHeader}), nil
}
