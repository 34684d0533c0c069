package templateapi

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// Artifacts keeps uploaded programs on the disks of the nodes.
type Artifacts interface {
	// Upload returns the row of an artifact once enough nodes have it; size is below 0 if it is not known.
	Upload(ctx context.Context, digest, name string, size int64, body io.Reader) (*fsm.Artifact, error)
	// Keep does the same from the copies that the nodes have.
	Keep(ctx context.Context, a *fsm.Artifact) (*fsm.Artifact, error)
}

var artifactTarget = &api.Target{Table: fsm.TableArtifacts, Key: digestInPath}

// ArtifactRoutes returns the routes of artifacts.
func (h *Handlers) ArtifactRoutes() []*api.Route {
	const tag, one = "artifacts", "/v1/artifacts/{sha256}"
	return []*api.Route{
		{ID: "put-artifact", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Upload an executable, tar or tar.gz of up to 4 GiB; returns once 3 nodes have a copy",
			Access: api.Deployer, AnyGroup: true, Write: true, Timeout: limits.UploadTimeout, Media: api.Octets, Answer: fsm.Artifact{}, Handle: h.putArtifact,
			Query: []api.Param{{Name: "name", Kind: "string", Doc: "The name shown in listings."}}},
		{ID: "keep-artifact", Method: http.MethodPost, Path: one + "/keep", Tag: tag, Summary: "Check an artifact's copies and keep it for another day; 404 means that it must be uploaded",
			Access: api.Deployer, AnyGroup: true, Write: true, Timeout: limits.UploadTimeout, Answer: fsm.Artifact{}, Handle: h.keepArtifact},
		{ID: "delete-artifact", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete an artifact that no template version uses",
			Access: api.Admin, Write: true, Status: http.StatusNoContent, Target: artifactTarget, Handle: deleteArtifact},
		{ID: "list-artifacts", Method: http.MethodGet, Path: "/v1/artifacts", Tag: tag, Summary: "List the artifacts",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Artifact]{}, Handle: listArtifacts},
	}
}

func digestInPath(c *api.Call) string {
	return fsm.DigestPrefix + strings.TrimPrefix(c.Param("sha256"), fsm.DigestPrefix)
}

// beginUpload returns the digest in the path and a strong state. No byte reaches a disk
// without a quorum, or for a token that was revoked.
func (h *Handlers) beginUpload(c *api.Call) (string, *fsm.State, error) {
	digest := digestInPath(c)
	if !fsm.ValidDigest(digest) {
		return "", nil, api.InvalidField("artifact", "", "sha256", "must be the file's SHA-256 as 64 lowercase hex digits, as printed by sha256sum")
	}
	if h.deps.Artifacts == nil {
		return "", nil, api.Unavailable(c.Node() + " does not store artifacts")
	}
	s, err := c.StrongState()
	if err != nil {
		return "", nil, err
	}
	c.Waited, c.Index = true, 0 // the response reflects a later state
	_ = http.NewResponseController(c.Writer()).SetWriteDeadline(time.Now().Add(limits.UploadTimeout + limits.AnswerTimeout))
	return digest, s, c.ConfirmToken()
}

func (h *Handlers) putArtifact(c *api.Call) error {
	name := c.Query.Get("name")
	if len(name) > limits.MaxReason {
		return api.InvalidField("query", "", "name", "is too long")
	}
	digest, _, err := h.beginUpload(c)
	if err != nil {
		return err
	}
	r := c.Request()
	a, err := h.deps.Artifacts.Upload(c.Ctx, digest, name, r.ContentLength, steadyBody{r.Body, http.NewResponseController(c.Writer())})
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, viewArtifact(c, a))
}

// steadyBody is a body that may take long, but may not stall.
type steadyBody struct {
	body io.Reader
	conn *http.ResponseController
}

// Read implements [io.Reader].
func (b steadyBody) Read(p []byte) (int, error) {
	_ = b.conn.SetReadDeadline(time.Now().Add(limits.BodyTimeout)) // a recorder in a test has none
	n, err := b.body.Read(p)
	if err == io.EOF {
		_ = b.conn.SetReadDeadline(time.Time{}) // it would end the request while the copies are made
	}
	return n, err
}

func (h *Handlers) keepArtifact(c *api.Call) error {
	digest, s, err := h.beginUpload(c)
	if err != nil {
		return err
	}
	a, has := s.Artifacts.Get(digest)
	if !has || !s.MayUseArtifact(c.Caller, a) {
		return fsm.ErrNoArtifact(digest)
	}
	if a, err = h.deps.Artifacts.Keep(c.Ctx, a); err != nil {
		return err
	}
	return c.JSON(http.StatusOK, viewArtifact(c, a))
}

func deleteArtifact(c *api.Call) error {
	if _, err := c.Cluster().Propose(c.Ctx, fsm.DeleteArtifact{Digest: digestInPath(c)}); err != nil {
		return err
	}
	return c.Empty(http.StatusNoContent)
}

func listArtifacts(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	view := func(a *fsm.Artifact) *fsm.Artifact { return viewArtifact(c, a) }
	return api.ListPage(c, p, api.MapRows(s.Artifacts.From(p.FirstKey()), view), nil, nil)
}

// viewArtifact leaves out the tokens, and the copies on nodes that are gone.
func viewArtifact(c *api.Call, a *fsm.Artifact) *fsm.Artifact {
	shown := *a
	shown.Senders, shown.Nodes = nil, liveCopies(c.Cluster().State(), a)
	return &shown
}

func liveCopies(s *fsm.State, a *fsm.Artifact) []string {
	return slices.DeleteFunc(slices.Clone(a.Nodes), func(name string) bool {
		n, has := s.Nodes.Get(name)
		return !has || n.State == fsm.NodeStateDown
	})
}

// LostArtifacts lists the lost artifacts that template versions name, each with one of these templates.
func LostArtifacts(s *fsm.State) (lost []string) {
	for digest, users := range s.ArtifactUsers() {
		if digest != "" && diagnosis.IsLostArtifact(s, digest) {
			lost = append(lost, fsm.ShortDigest(digest)+" of template "+users[0])
		}
	}
	slices.Sort(lost)
	return lost
}
