//go:build linux

package e2e_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/release"
)

// TestOlderCLIKeepsNewerSettings deploys and applies with the CLI of 0.2.0, as a pipeline that nobody has upgraded does.
func TestOlderCLIKeepsNewerSettings(t *testing.T) {
	full(t)
	t.Parallel()
	second, err := release.Find("0.2.0")
	must(t, err)
	old := releaseBinary(t, second)

	f := running(t, 1)
	f.mustRun(present(), "deploy db --command @sample --internal --detach")
	f.mustRun(present(), "deploy web --command @sample --check-http /healthz --bake 0s --link db --check-host web.test --stop-drain 1s")

	f.mustRun(old, "deploy web --env COLOR=blue")
	f.writeFile("db.yaml", "{kind: group, name: db, template: db, minSize: 1, maxSize: 2}")
	f.mustRun(old, "apply -f db.yaml")

	db, err := f.any().GetGroup(t.Context(), "db")
	must(t, err)
	if db.MaxSize != 2 || !db.Service.IsInternal() {
		t.Errorf("the apply has left %+v", db)
	}

	g, err := f.any().GetGroup(t.Context(), "web")
	must(t, err)
	v, err := f.any().GetTemplateVersion(t.Context(), g.Template, g.Version)
	must(t, err)
	if v.Environment["COLOR"] != "blue" || len(v.Links) != 1 || v.HealthCheck.Host != "web.test" || v.Stop.Drain == 0 {
		t.Errorf("the group runs %+v with %+v and %+v", v, v.HealthCheck, v.Stop)
	}
}
