package remote

import "context"

// FilesCluster makes calls on the stream for large transfers.
type FilesCluster interface {
	CallFiles(ctx context.Context, node, method string, request []byte) ([]byte, error)
	Handle(method string, h Handler)
}

// History fetches the history of groups from other nodes.
type History struct{ cluster FilesCluster }

// NewHistory returns the client.
func NewHistory(c FilesCluster) *History { return &History{cluster: c} }

// Serve responds with the history that this node has stored.
func (h *History) Serve(store Handler) { h.cluster.Handle(callHistory.Name, store) }

// AskHistory implements history.Peers. It uses the stream for files, so that no samples wait behind it.
func (h *History) AskHistory(ctx context.Context, node string, request []byte) ([]byte, error) {
	return h.cluster.CallFiles(ctx, node, callHistory.Name, request)
}
