package httpapi_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
)

// registry has one digest for all tags.
type registry struct{ digest string }

func (r *registry) ResolveImage(_ context.Context, image string) (string, error) {
	return image + "@sha256:" + strings.Repeat(r.digest, 64), nil
}

func (r *registry) ResolvePrivateImage(ctx context.Context, image string, _ *fsm.Secret) (string, error) {
	return r.ResolveImage(ctx, image)
}

func (*registry) ImageVolumes(context.Context, string, *fsm.Template) ([]string, bool) {
	return nil, false
}

func (*registry) ImageHasHealthCheck(context.Context, string, *fsm.Template) bool { return false }

func TestImageTagsAreStoredAsDigests(t *testing.T) {
	r := &registry{}
	a := newAPI(t, func(c *httpapi.Config) { c.Images = r })
	for _, step := range []struct {
		method, body, registry, stored string
		status, version                int
	}{
		{"PUT", `{"image":"shop:1"}`, "a", "a", 201, 1},
		{"PUT", `{"image":"shop:1"}`, "a", "a", 200, 1},
		{"PATCH", `{"userData":"x"}`, "b", "a", 200, 2},
		{"PATCH", `{"image":"shop:1"}`, "b", "b", 200, 3},
	} {
		r.digest = step.registry
		got := want[fsm.Template](t, a.do(step.method, "/v1/templates/shop", step.body), step.status)
		if got.Driver != fsm.DriverDocker || got.Version != step.version || got.Image != "shop:1@sha256:"+strings.Repeat(step.stored, 64) {
			t.Errorf("%+v: got %+v", step, got)
		}
	}
}

func TestTemplatesThatNoDriverRuns(t *testing.T) {
	a := newAPI(t)
	for body, says := range map[string]string{
		`{"driver":"docker"}`:                                                "is required for the docker driver",
		`{"image":"shop/../../containers/x"}`:                                "NAME:TAG",
		`{"image":"sha256:3f1c"}`:                                            "NAME:TAG",
		`{"image":"shop","securityGroups":["container:db"]}`:                 "securityGroups",
		`{"image":"shop","securityGroups":["a","a"]}`:                        "twice",
		`{"image":"shop","healthCheck":{"type":"tcp","port":22}}`:            "one port",
		`{"driver":"process","command":"@sample","securityGroups":["a"]}`:    "securityGroups",
		`{"driver":"webhook","healthCheck":{"type":"exec","command":["x"]}}`: "cannot be exec",
	} {
		if w := a.do("PUT", "/v1/templates/shop", body); w.Code/100 != 4 || !strings.Contains(w.Body.String(), says) {
			t.Errorf("%s: %d %s", body, w.Code, w.Body)
		}
	}
}

func TestImageAndArtifactReplaceEachOther(t *testing.T) {
	a, digest := newAPI(t), fsm.DigestPrefix+strings.Repeat("a", 64)
	a.cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: "engine", Incarnation: 1, Drivers: []string{fsm.DriverDocker}, ArtifactPlatform: "linux/amd64"}},
		fsm.PutArtifact{Artifact: fsm.Artifact{Digest: digest, Image: &fsm.ArtifactImage{}, Nodes: []string{"engine"}}, Sent: true})
	want[fsm.Template](t, a.do("PUT", "/v1/templates/shop", `{"image":"shop:1"}`), 201)
	for _, step := range []struct{ patch, image, artifact string }{
		{`{"artifact":"` + digest + `"}`, "", digest},
		{`{"image":"shop:2"}`, "shop:2", ""},
		{`{"image":"shop:3","artifact":"` + digest + `"}`, "shop:3", digest},
		{`{"image":null}`, "", digest},
	} {
		if got := want[fsm.Template](t, a.do("PATCH", "/v1/templates/shop", step.patch), 200); got.Image != step.image || got.Artifact != step.artifact {
			t.Errorf("%s: got %q and %q", step.patch, got.Image, got.Artifact)
		}
	}
}

func TestAHealthCheckMayNameTheContainersPort(t *testing.T) {
	const body = `{"image":"nginx","networking":{"containerPort":80},"healthCheck":{"type":"http","path":"/","port":80}}`
	stored := want[fsm.Template](t, newAPI(t).do("PUT", "/v1/templates/shop", body), http.StatusCreated)
	if port := new(fsm.Group).Check(&stored).Port; port != 0 || stored.HealthCheck.Port != 80 {
		t.Errorf("the template has port %d, and the node checks its own port %d", stored.HealthCheck.Port, port)
	}
}
