package httpapi

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/diagnosis"
)

// Artifacts keeps uploaded programs on the disks of the nodes.
type Artifacts interface {
	// Upload returns the row of an artifact once enough nodes have it; size is below 0 if it is not known.
	Upload(ctx context.Context, digest, name string, size int64, body io.Reader) (*fsm.Artifact, error)
	// Keep does the same from the copies that the nodes have.
	Keep(ctx context.Context, a *fsm.Artifact) (*fsm.Artifact, error)
}

func artifactRoutes() []*route {
	const tag, one = "artifacts", "/v1/artifacts/{sha256}"
	return []*route{
		{id: "put-artifact", method: http.MethodPut, path: one, tag: tag, summary: "Upload an executable, tar or tar.gz of up to 4 GiB; returns once 3 nodes have a copy",
			access: Deployer, anyGroup: true, write: true, timeout: uploadTimeout, media: octets, answer: fsm.Artifact{}, handle: putArtifact,
			query: []param{{name: "name", kind: "string", doc: "The name shown in listings."}}},
		{id: "keep-artifact", method: http.MethodPost, path: one + "/keep", tag: tag, summary: "Check an artifact's copies and keep it for another day; 404 means that it must be uploaded",
			access: Deployer, anyGroup: true, write: true, timeout: uploadTimeout, answer: fsm.Artifact{}, handle: keepArtifact},
		{id: "delete-artifact", method: http.MethodDelete, path: one, tag: tag, summary: "Delete an artifact that no template version uses",
			access: Admin, write: true, status: http.StatusNoContent, target: artifactTarget, handle: deleteArtifact},
		{id: "list-artifacts", method: http.MethodGet, path: "/v1/artifacts", tag: tag, summary: "List the artifacts",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Artifact]{}, handle: listArtifacts},
	}
}

func (c *call) digest() string {
	return fsm.DigestPrefix + strings.TrimPrefix(c.param("sha256"), fsm.DigestPrefix)
}

// beginUpload returns the digest in the path and a strong state. No byte reaches a disk
// without a quorum, or for a token that was revoked.
func (c *call) beginUpload() (string, *fsm.State, error) {
	digest := c.digest()
	if !fsm.ValidDigest(digest) {
		return "", nil, invalidField("artifact", "", "sha256", "must be the file's SHA-256 as 64 lowercase hex digits, as printed by sha256sum")
	}
	if c.s.cfg.Artifacts == nil {
		return "", nil, unavailable(c.s.cfg.Node + " does not store artifacts")
	}
	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil {
		return "", nil, err
	}
	if err := s.CheckLevel(fsm.PutArtifact{}); err != nil { // before the file is sent in vain
		return "", nil, err
	}
	c.waited, c.index = true, 0 // the answer reflects a later state
	_ = http.NewResponseController(c.gin.Writer).SetWriteDeadline(time.Now().Add(uploadTimeout + answerTimeout))
	return digest, s, c.s.Confirm(c.ctx, c.caller, 0)
}

func putArtifact(c *call) error {
	name := c.query.Get("name")
	if len(name) > maxReason {
		return invalidField("query", "", "name", "is too long")
	}
	digest, _, err := c.beginUpload()
	if err != nil {
		return err
	}
	r := c.gin.Request
	a, err := c.s.cfg.Artifacts.Upload(c.ctx, digest, name, r.ContentLength, steadyBody{r.Body, http.NewResponseController(c.gin.Writer)})
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, c.viewArtifact(a))
}

// steadyBody is a body that may take long, but may not stall.
type steadyBody struct {
	body io.Reader
	conn *http.ResponseController
}

// Read implements [io.Reader].
func (b steadyBody) Read(p []byte) (int, error) {
	_ = b.conn.SetReadDeadline(time.Now().Add(bodyTimeout)) // a recorder in a test has none
	n, err := b.body.Read(p)
	if err == io.EOF {
		_ = b.conn.SetReadDeadline(time.Time{}) // it would end the request while the copies are made
	}
	return n, err
}

func keepArtifact(c *call) error {
	digest, s, err := c.beginUpload()
	if err != nil {
		return err
	}
	a, has := s.Artifacts.Get(digest)
	if !has || !s.MayUseArtifact(c.caller, a) {
		return fsm.ErrNoArtifact(digest)
	}
	if a, err = c.s.cfg.Artifacts.Keep(c.ctx, a); err != nil {
		return err
	}
	return c.json(http.StatusOK, c.viewArtifact(a))
}

func deleteArtifact(c *call) error {
	if _, err := c.s.cfg.Cluster.Propose(c.ctx, fsm.DeleteArtifact{Digest: c.digest()}); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

func listArtifacts(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	return list(c, p, each(s.Artifacts.From(p.from()), c.viewArtifact), nil, nil)
}

// viewArtifact leaves out the tokens, and the copies on nodes that are gone.
func (c *call) viewArtifact(a *fsm.Artifact) *fsm.Artifact {
	shown := *a
	shown.Senders, shown.Nodes = nil, liveCopies(c.s.cfg.Cluster.State(), a)
	return &shown
}

func liveCopies(s *fsm.State, a *fsm.Artifact) []string {
	return slices.DeleteFunc(slices.Clone(a.Nodes), func(name string) bool {
		n, has := s.Nodes.Get(name)
		return !has || n.State == fsm.NodeStateDown
	})
}

// lostArtifacts lists the lost artifacts that template versions name, each with one of these templates.
func lostArtifacts(s *fsm.State) (lost []string) {
	for digest, users := range s.ArtifactUsers() {
		if digest != "" && diagnosis.IsLostArtifact(s, digest) {
			lost = append(lost, fsm.ShortDigest(digest)+" of template "+users[0])
		}
	}
	slices.Sort(lost)
	return lost
}
