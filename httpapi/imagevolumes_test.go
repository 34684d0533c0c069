package httpapi_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
)

// pulledImage is the one image of a cluster; it is nil until a node has pulled it.
type pulledImage struct {
	registry
	volumes []string
}

func (*pulledImage) ResolveImage(_ context.Context, image string) (string, error) {
	return image + "@sha256:" + strings.Repeat("0", 64), nil
}

func (p *pulledImage) ImageVolumes(context.Context, string, *fsm.Template) ([]string, bool) {
	return p.volumes, p.volumes != nil
}

func TestADeployAddsTheVolumesOfAnImageOnceItIsPulled(t *testing.T) {
	image := &pulledImage{}
	a := newAPI(t, func(c *httpapi.Config) { c.Images = image })

	first := a.deploy(`{"template":{"driver":"docker","image":"pg:1","volumes":[{"name":"data","path":"/pg"}]}}`, http.StatusCreated)
	if first.Image == nil || first.Image.Known {
		t.Errorf("before the pull: %+v", first.Image)
	}

	image.volumes = []string{"/log", "/pg"}
	later := want[client.ImageReport](t, a.do("GET", "/v1/groups/shop/image", ""), http.StatusOK)
	if !later.Known || !later.BlocksLaunch || !slices.Equal(later.UnmountedVolumes, []string{"/log"}) {
		t.Errorf("after the pull: %+v", later)
	}
	again := a.deploy(`{}`, http.StatusOK)
	if !again.Started || len(again.Image.UnmountedVolumes) > 0 || !slices.Equal(again.Image.AddedVolumes, []string{"/log"}) {
		t.Errorf("the second deploy: %+v, with %+v", again, again.Image)
	}

	if want[client.ImageReport](t, a.do("GET", "/v1/groups/web/image", ""), http.StatusOK).Known {
		t.Error("a group of processes has an image")
	}
	problem(t, a.do("GET", "/v1/groups/absent/image", ""), http.StatusNotFound, fsm.NotFound)
}
