package compose

import (
	"cmp"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/ulimit"
)

// setLimits translates ulimits and pids_limit. The template keeps what the file asks for, because each node has its own bounds.
func (t *translation) setLimits(s *service) {
	pids := max(cmp.Or(s.PidsLimit, cmp.Or(deployOf(s).Resources.Limits, &types.Resource{}).Pids), ulimit.Unlimited)
	if pids == 0 && len(s.Ulimits) == 0 {
		return
	}

	s.template.Container.PidsLimit = pids
	t.noteBound(t.at(s, "pids_limit"), ulimit.Pids, pids)

	for _, name := range slices.Sorted(maps.Keys(s.Ulimits)) {
		written := cmp.Or(s.Ulimits[name], &types.UlimitsConfig{})
		limit := fsm.Ulimit{Name: name, Soft: int64(cmp.Or(written.Single, written.Soft)), Hard: int64(cmp.Or(written.Single, written.Hard))}
		s.template.Container.Ulimits = append(s.template.Container.Ulimits, limit)
		t.noteBound(t.at(s, "ulimits", name), name, limit.Hard)
	}
}

// noteBound names a limit that a node lowers by default.
func (t *translation) noteBound(at Place, name string, limit int64) {
	if granted := ulimit.Bounds(nil).Clamp(name, limit); granted != limit {
		t.note(at, "the limit %s is lowered to %d, unless the nodes have a higher --docker-max-limit", name, granted)
	}
}
