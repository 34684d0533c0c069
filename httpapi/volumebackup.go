package httpapi

import (
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/backup/protection"
)

// withProtection adds to views of volumes how they are protected. Streams and lists of groups do without, because it
// searches the files of all schedules.
func withProtection(s *fsm.State, now time.Time, views []client.Volume) []client.Volume {
	for k, view := range views {
		vs, _ := s.VolumeSets.Get(view.Group)
		if v, exists := vs.Volume(view.Name); exists {
			views[k].Backup = protection.Of(s, vs, v, now)
		}
	}
	return views
}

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
	v.out.Volumes = troubledFirst(v, client.ProblemVolume, rows, func(row client.VolumeSummary) string { return row.Group })
}
