package compose

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// mountsLabel has a hash of the local paths that a group's mounts come from. With it, `compose restart` tells an edited file from
// another file at the same target. It is on the group, because a label of the template would cause a rollout.
const mountsLabel = "compose.mounts"

// labelMountSources gives each service that mounts local paths its mountsLabel, and lists those that have another one in the cluster.
func (t *translation) labelMountSources() {
	for _, s := range t.services {
		var sources []string
		for _, m := range s.template.Files {
			k := slices.IndexFunc(t.result.Uploads, func(u Upload) bool { return u.ID == m.Artifact })
			if k >= 0 && t.result.Uploads[k].Path != "" {
				sources = append(sources, t.result.Uploads[k].Path+":"+m.Path)
			}
		}
		if len(sources) == 0 {
			continue
		}

		slices.Sort(sources)
		hash := fmt.Sprintf("%.8x", sha256.Sum256([]byte(frozen.Sprintf("%q", sources))))
		if s.group.Labels == nil {
			s.group.Labels = map[string]string{}
		}
		s.group.Labels[mountsLabel] = hash

		if old := t.facts.Groups[s.group.Name]; old != nil && old.Labels[mountsLabel] != hash {
			t.result.Remounted = append(t.result.Remounted, s.group.Name)
		}
	}
}
