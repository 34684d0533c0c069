package statusapi

import (
	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/client"
)

// addVolumes lists the mounted volumes that have data.
func (v *overview) addVolumes() {
	var rows []client.VolumeSummary
	for group, vs := range v.state.VolumeSets.All() {
		for _, volume := range vs.Attached() {
			b := protection.Of(v.state, vs, volume, v.now)
			if b.State != "" && v.state.Groups.Has(group) {
				rows = append(rows, client.VolumeSummary{Group: group, Name: volume.Name, Node: vs.Node, Backup: b})
			}
		}
	}
	v.out.Volumes = v.troubledFirst(client.ProblemVolume, rows, func(row client.VolumeSummary) string { return row.Group })
}
