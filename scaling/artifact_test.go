package scaling_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestPlaceSkipsNodesThatCannotRunTheArtifact(t *testing.T) {
	c, app, pi, pc := newCluster(), template("app", 0), node("pi", "a", 4), node("pc", "a", 4)
	app.Template.Artifact, app.Template.Command = "sha256:"+strings.Repeat("a", 64), "./web"
	pi.Node.ArtifactPlatform, pc.Node.ArtifactPlatform = "linux/arm64", "linux/amd64"
	upload := fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: app.Template.Artifact, Programs: map[string]string{"web": "linux/amd64"}}}
	c.must(t, node("db", "a", 4), pi, upload, app, group("web", 2, 0, 2))
	const want = "no node can run it: db does not allow uploaded programs (--allow-artifacts); pi is linux/arm64, but the program is for linux/amd64"
	if got := placeIn(t, c, "web", 2, nil); got.Reason != want {
		t.Errorf("got %+v", got)
	}
	c.must(t, pc)
	if got := placeIn(t, c, "web", 2, nil); perNode(got.Nodes)["pc"] != 2 {
		t.Errorf("got %+v", got)
	}
}
