package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/scaling/deploy/permit"
)

// groupUnlaunchable reports a group whose version no node's flags allow, also while its instances still run: none of
// them could be replaced.
func groupUnlaunchable(d *diagnosis) {
	for _, g := range d.groups {
		t, err := d.State.TemplateAt(g.Template, g.Version)
		if err != nil || g.Deleting || g.MaxSize == 0 || len(d.onlyPublicNodes(g.Group)) > 0 { // which is no_private_node
			continue
		}

		if why, remedy := permit.Unlaunchable(d.State, g.Group, t); why != "" {
			d.report(g.Name, time.Time{}, remedy, "no node may launch group %s: %s", g.Name, why)
		}
	}
}
