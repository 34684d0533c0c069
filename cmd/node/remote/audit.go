package remote

import "context"

// Audit connects the audit trail of this node with those of the others. The trail is opened
// before the cluster, which writes to it, so the zero value is passed to the trail first. It
// must not be used until Serve has been called.
type Audit struct{ cluster Cluster }

// Serve responds with this node's trail, and makes the client ready.
func (a *Audit) Serve(c Cluster, trail Handler) {
	a.cluster = c
	callAudit.Serve(c, trail)
}

// AskTrail implements audit.Peers.
func (a *Audit) AskTrail(ctx context.Context, node string, req []byte) ([]byte, error) {
	return callAudit.Ask(ctx, a.cluster.Call, node, req)
}

// AskTrails implements audit.Peers.
func (a *Audit) AskTrails(ctx context.Context, req []byte) (responses map[string][]byte, missing []string) {
	responses = callAudit.Gather(ctx, a.cluster, req)
	return responses, appendMissing(nil, a.cluster.State(), responses)
}
