package diagnosis

import (
	"cmp"

	"github.com/pacelinehq/paceline/durablekeys"
)

// erasureOverdue reports the nodes whose files may have values of durable keys that were deleted more than a day ago.
func erasureOverdue(d *diagnosis) {
	const hint = "the node erases them as soon as it can; `paceline durable erase GROUP` shows its progress"
	for n, r := range d.reportingNodes {
		deadline := r.Erasure.Since.Add(durablekeys.ErasedWithin)
		if !r.Erasure.Since.IsZero() && d.Now.After(deadline) {
			cause := cmp.Or(r.Erasure.Obstacle, "it is writing its store again")
			d.report(n.name, deadline, hint, "node %s has not erased deleted values of durable keys for over a day: %s", n.name, cause)
		}
	}
}
