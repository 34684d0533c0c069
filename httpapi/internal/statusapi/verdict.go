package statusapi

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// verdictPatience bounds the wait for other nodes. A verdict only adds to a response.
const verdictPatience = time.Second

// Verdict returns the verdict on a group, from the same input as the status; nil if nothing has been measured.
func (h *Handlers) Verdict(c *api.Call, s *fsm.State, group string) *client.Verdict {
	ctx, cancel := context.WithTimeout(c.Ctx, verdictPatience)
	defer cancel()

	v := diagnosis.Judge(inputOf(c, s, h.deps.Status(), h.deps.Evidence(ctx)), group)
	if v.Symptom == "" && len(v.Rows) == 0 && len(v.Resources) == 0 {
		return nil
	}
	return &v
}

// inputOf returns the input of a diagnosis for a request's caller.
func inputOf(c *api.Call, s *fsm.State, cluster client.ClusterStatus, evidence diagnosis.Evidence) diagnosis.Input {
	return diagnosis.Input{
		Node: c.Node(), State: s, Now: c.Cluster().Now(), Age: c.Stale, Cluster: cluster, Evidence: evidence,
		IsForAdmin: c.HasRole(api.Admin), MayNameKeys: c.HasRole(api.Admin),
	}
}
