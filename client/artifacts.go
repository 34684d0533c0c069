package client

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// uploadTime is what an upload may take, unless the caller has set a timeout.
const uploadTime = time.Hour

// PutArtifact uploads an executable, a tar or a tar.gz, and returns when enough nodes have it.
// digest is "sha256:" and its hash; name is for listings. A retry reads the content again.
func (c *Client) PutArtifact(ctx context.Context, digest, name string, content io.ReaderAt, size int64, opts ...Option) (*fsm.Artifact, error) {
	opts = append(opts, c.slow, WithFilter("name", name), WithHeader("Content-Type", "application/octet-stream"),
		func(r *request) { r.file = io.NewSectionReader(content, 0, size) })
	return c.exchange[fsm.Artifact](ctx, http.MethodPut, path("artifacts", digest), nil, opts)
}

// KeepArtifact has the effect of [Client.PutArtifact] for content that the cluster has. The
// error has the code [fsm.NotFound] if it has to be uploaded.
func (c *Client) KeepArtifact(ctx context.Context, digest string, opts ...Option) (*fsm.Artifact, error) {
	return c.exchange[fsm.Artifact](ctx, http.MethodPost, path("artifacts", digest, "keep"), nil, append(opts, c.slow))
}

// DeleteArtifact removes an artifact that no template version names.
func (c *Client) DeleteArtifact(ctx context.Context, digest string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("artifacts", digest), nil, opts)
}

// ListArtifacts lists a page of the artifacts.
func (c *Client) ListArtifacts(ctx context.Context, opts ...Option) (*List[fsm.Artifact], error) {
	return c.get[List[fsm.Artifact]](ctx, path("artifacts"), opts)
}

// slow gives a request the time of an upload.
func (c *Client) slow(r *request) {
	if !c.patient {
		r.blocking = uploadTime
	}
}
