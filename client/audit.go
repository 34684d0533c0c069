package client

import (
	"context"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// AuditQuery selects records of the audit trail.
type AuditQuery struct {
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Actor is the name of a token, or the part of the cluster that acted.
	Actor string `json:"actor,omitempty"`
	// Via is the node that took the request.
	Via string `json:"via,omitempty"`
	// Name is that of a group, template, node or other thing that was changed.
	Name string `json:"name,omitempty"`
	// Refused selects what was refused.
	Refused bool `json:"refused,omitempty"`
	// Limit is the maximum number of records; 100 when it is 0.
	Limit int `json:"limit,omitempty"`
}

// AuditList is a page of the audit trail.
type AuditList struct {
	// Items are the records, newest first.
	Items []fsm.AuditRecord `json:"items"`
	// Missing lists the nodes that did not respond. Items lacks the sign-ins and rejected requests that only they
	// recorded.
	Missing []string `json:"missing,omitempty"`
	// Next is the cursor of the next page; empty on the last one.
	Next string `json:"next,omitempty"`
}

// AuditReport is the result of comparing the nodes' audit trails.
type AuditReport struct {
	// From and To are the first and the last index that were compared.
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
	// Nodes are the nodes whose audit trails were compared.
	Nodes []AuditNode `json:"nodes"`
	// Missing lists the nodes that did not respond.
	Missing []string `json:"missing,omitempty"`
	// Differences are the indexes at which the trails differ, at most 20.
	Differences []AuditDifference `json:"differences,omitempty"`
}

// AuditNode summarizes one node's audit trail.
type AuditNode struct {
	Node string `json:"node"`
	// Begin is the first index that the trail covers.
	Begin uint64 `json:"begin"`
	// Records is the number of records.
	Records int `json:"records"`
	// Lacks is the number of indexes that the node missed and has not yet fetched.
	Lacks uint64 `json:"lacks,omitempty"`
	// Damaged lists up to 20 malformed or out-of-order lines, by file and line number.
	Damaged []string `json:"damaged,omitempty"`
}

// AuditDifference is a log index at which the nodes' audit trails differ.
type AuditDifference struct {
	Index uint64 `json:"index"`
	// Versions are the differing versions, the most common first.
	Versions []AuditVersion `json:"versions"`
}

// AuditVersion is the content that a set of nodes recorded at one index.
type AuditVersion struct {
	// Nodes are the names of the nodes with this version.
	Nodes []string `json:"nodes"`
	// Lines are the records exactly as stored; empty if they are missing.
	Lines []string `json:"lines"`
}

// OK reports whether all trails were the same and whole.
func (r *AuditReport) OK() bool {
	for _, n := range r.Nodes {
		if len(n.Damaged) > 0 {
			return false
		}
	}
	return len(r.Differences) == 0
}

// options returns the query as the API reads it.
func (q AuditQuery) options() []Option {
	opts := []Option{WithFilter("actor", q.Actor), WithFilter("via", q.Via), WithFilter("name", q.Name)}
	if !q.Since.IsZero() {
		opts = append(opts, WithFilter("since", strconv.FormatInt(q.Since.UnixMilli(), 10)))
	}
	if !q.Until.IsZero() {
		opts = append(opts, WithFilter("until", strconv.FormatInt(q.Until.UnixMilli(), 10)))
	}
	if q.Refused {
		opts = append(opts, WithFilter("refused", "true"))
	}
	if q.Limit != 0 {
		opts = append(opts, WithLimit(q.Limit))
	}
	return opts
}

// ListAudit lists records of the audit trail, newest first.
func (c *Client) ListAudit(ctx context.Context, q AuditQuery, opts ...Option) (*AuditList, error) {
	return c.get[AuditList](ctx, path("audit"), append(q.options(), opts...))
}

// verifyPatience is for nodes that read trails of 1 GiB.
const verifyPatience = 2 * time.Minute

// VerifyAudit compares the audit trails of all nodes.
func (c *Client) VerifyAudit(ctx context.Context, opts ...Option) (*AuditReport, error) {
	return c.get[AuditReport](ctx, path("audit", "verify"), append(opts, func(r *request) { r.blocking = verifyPatience }))
}
