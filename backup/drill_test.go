package backup_test

import (
	"testing"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

func TestADrillWithoutDataFails(t *testing.T) {
	const part = "volume/db"
	data, sockets, guest := fsm.VolumeMount{Name: "data"}, fsm.VolumeMount{Name: "sockets", MayBeEmpty: true}, fsm.VolumeMount{Name: "files", Owner: "web"}

	for name, c := range map[string]struct {
		mounts                   []fsm.VolumeMount
		emptyVolumes, emptyDumps []string
		want                     string
	}{
		"all have data":            {[]fsm.VolumeMount{data, sockets}, nil, nil, client.DrillPassed},
		"empty files":              {[]fsm.VolumeMount{data, sockets}, []string{"data", "sockets"}, nil, client.DrillFailed},
		"files that may be empty":  {[]fsm.VolumeMount{data, sockets}, []string{"sockets"}, nil, client.DrillPassed},
		"one of two is empty":      {[]fsm.VolumeMount{data, {Name: "configdb"}}, []string{"configdb"}, nil, client.DrillPassed},
		"only sockets have files":  {[]fsm.VolumeMount{data, sockets}, []string{"data"}, nil, client.DrillFailed},
		"an empty dump":            {[]fsm.VolumeMount{data, sockets}, nil, []string{part}, client.DrillFailed},
		"a dump that may be empty": {[]fsm.VolumeMount{sockets, guest}, nil, []string{part}, client.DrillPassed},
	} {
		b := &archive.Contents{Files: map[string]volumecopy.Contents{part: {Empty: c.emptyVolumes}}}
		if got := backup.JudgeData(b, c.mounts, c.emptyDumps); got.Outcome != c.want {
			t.Errorf("%s: got %+v, want %s", name, got, c.want)
		}
	}
}
