//go:build linux

package e2e_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

// TestOneNodeAfterAPowerCut starts one node of three, whose state lists instances that no longer run.
func TestOneNodeAfterAPowerCut(t *testing.T) {
	t.Parallel()
	full(t)
	f := running(t, 3)
	services(t, f)
	isReady := getOK("/.well-known/paceline/ready")

	for _, n := range f.nodes {
		n.kill()
	}
	first := f.nodes[0]
	first.start()
	eventually(t, settleDeadline, "readiness without a quorum, while the instances run", func() error { return isReady(t.Context(), first) })

	first.kill()
	for _, n := range f.nodes {
		n.endInstances()
	}
	first.start()
	eventually(t, settleDeadline, "a status without healthy instances", func() error {
		st, err := first.cli().Status(t.Context())
		if err != nil {
			return err
		}

		hasHealthy := slices.ContainsFunc(st.Groups, func(g client.GroupSummary) bool { return g.Healthy > 0 })
		isNamed := slices.ContainsFunc(st.Problems, func(p client.StatusProblem) bool { return p.Code == "too_few_healthy" })
		if hasHealthy || !isNamed {
			return fmt.Errorf("groups %+v, problems %+v", st.Groups, st.Problems)
		}
		return nil
	})
	if isReady(t.Context(), first) == nil {
		t.Error("the node is ready for traffic, although no instance runs")
	}

	for _, n := range f.others(first) {
		n.start()
	}
	f.converged("web")
	eventually(t, settleDeadline, "readiness with a quorum", func() error { return isReady(t.Context(), first) })
}
