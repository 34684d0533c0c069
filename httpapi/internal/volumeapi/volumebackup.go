package volumeapi

import (
	"time"

	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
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
