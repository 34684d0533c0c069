package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/volumes"
)

const (
	// tableFile is the file in the volume to which instances append.
	tableFile = "table"
	// writeEvery is far shorter than a stop, so an instance still writes while a move is frozen.
	writeEvery = 400 * time.Millisecond
)

// VolumeStats count what the drivers have launched on the volume.
type VolumeStats struct {
	Instances, Runs int
	// Moves counts the launches on a newer generation than the one before, and Writes the records that instances appended.
	Moves, Writes int
}

func (s *VolumeStats) add(o VolumeStats) {
	s.Instances += o.Instances
	s.Runs += o.Runs
	s.Moves += o.Moves
	s.Writes += o.Writes
}

// volumeLedger is what the machines know of the volume, whatever the state says.
type volumeLedger struct {
	mu sync.Mutex
	// id is that of the first launch, and generation the highest of any.
	id         string
	generation int64
	// directories are all that were ever mounted.
	directories []driver.Volume
	launches    map[string]volumeLaunch
	// table is what the instances have written.
	table []byte
	stats VolumeStats
}

// volumeLaunch is the start of an instance or a run on a volume.
type volumeLaunch struct {
	instance   string
	isRun      bool
	machine    *machine
	mount      driver.Volume
	id         string
	generation int64
}

// String describes the launch.
func (l volumeLaunch) String() string {
	return fmt.Sprintf("%s on %s with volume %s", l.instance, l.machine.name, l.mount.ID)
}

func (m *machine) volumeDir() string { return filepath.Join(m.w.dir, "volumes-"+m.name) }

// volumeDirectories lists the directories on the machine's disk.
func (m *machine) volumeDirectories() []volumes.Directory {
	list, err := volumes.NewStore(m.volumeDir()).List()
	if err != nil {
		m.w.violate("simulation", "the volumes of %s cannot be listed: %v", m.name, err)
	}
	return list
}

// usersOf lists what really runs on some directories of the machine.
func (m *machine) usersOf(directories ...driver.Volume) []string {
	users, _ := m.driver.VolumeUsers(context.Background(), volumeGroup, directories) // it never fails
	return users
}

// stopsSlowly reports whether an instance takes its whole timeout to stop, as those on the volume do.
func (l *volumeLedger) stopsSlowly(instance string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	_, isUser := l.launches[instance]
	return isUser
}

// launchOnVolume checks what a driver has just started, and lets it do its work. Of two launches at the
// same moment, at least one finds the other running.
func (m *machine) launchOnVolume(s driver.Spec) {
	l := m.w.volumes
	l.mu.Lock()
	defer l.mu.Unlock()

	_, isKnown := l.launches[s.ID]
	switch {
	case s.Group != volumeGroup || isKnown:
		return
	case len(s.Mounts.Volumes) != 1:
		m.w.violate("volume keeps its data", "%s is launched on %s with %d volumes", s.ID, m.name, len(s.Mounts.Volumes))
		return
	}

	launch := volumeLaunch{instance: s.ID, isRun: s.Command == backupCommand, machine: m, mount: s.Mounts.Volumes[0]}
	id, generation, _ := strings.Cut(launch.mount.ID, ".")
	launch.id = id
	launch.generation, _ = strconv.ParseInt(generation, 10, 64) // no directory has the generation 0
	m.plantInVolume(launch)

	m.w.checkVolumeUsers(launch)
	m.w.checkGeneration(launch)
	m.w.checkVolumeData(launch)
	l.record(launch)

	if launch.isRun {
		time.AfterFunc(backupTime, func() { m.driver.End(s.ID, driver.Exit{Known: true}, "") })
		return
	}
	l.write(launch)
}

func (l *volumeLedger) record(launch volumeLaunch) {
	if l.id == "" {
		l.id, l.generation = launch.id, launch.generation
	}
	if launch.generation > l.generation {
		l.generation = launch.generation
		l.stats.Moves++
	}
	if !slices.Contains(l.directories, launch.mount) {
		l.directories = append(l.directories, launch.mount)
	}

	l.launches[launch.instance] = launch
	if launch.isRun {
		l.stats.Runs++
	} else {
		l.stats.Instances++
	}
}

// checkVolumeUsers asks the drivers of all machines. Only runs may share a volume, and only in one directory.
func (w *World) checkVolumeUsers(launch volumeLaunch) {
	for _, m := range w.allMachines() {
		for _, id := range m.usersOf(w.volumes.directories...) {
			other, isRecorded := w.volumes.launches[id]
			mayShare := other.mount.Dir == launch.mount.Dir && (other.isRun || launch.isRun)
			if isRecorded && other.id == launch.id && !mayShare {
				w.violate("volume has one user", "%s is launched while %s runs", launch, other)
			}
		}
	}
}

// checkGeneration compares a launch with the earlier ones, and with the marker of its directory.
func (w *World) checkGeneration(launch volumeLaunch) {
	if launch.id == w.volumes.id && launch.generation < w.volumes.generation {
		w.violate("volume is the newest", "%s is launched after one on generation %d", launch, w.volumes.generation)
	}

	isActive := func(d volumes.Directory) bool {
		return d.ID == launch.id && d.Generation == launch.generation && d.State == volumes.Active
	}
	if !slices.ContainsFunc(launch.machine.volumeDirectories(), isActive) {
		w.violate("volume is the newest", "%s is launched on a directory that is not active", launch)
	}
}

// checkVolumeData checks that a launch finds all that was ever written, on whichever machine.
func (w *World) checkVolumeData(launch volumeLaunch) {
	l := w.volumes
	found, err := os.ReadFile(filepath.Join(launch.mount.Dir, tableFile))

	switch {
	case l.id != "" && launch.id != l.id:
		w.violate("volume created once", "%s is launched, and the volume was %s before", launch, l.id)
	case len(l.table) > 0 && err != nil:
		w.violate("volume created once", "%s is launched on an empty directory: %v", launch, err)
	case !bytes.Equal(found, l.table):
		w.violate("volume keeps its data", "%s finds %d bytes that differ from the %d that were written", launch, len(found), len(l.table))
	}
}

// write appends a record now and then, for as long as an instance runs. The caller holds the mutex.
func (l *volumeLedger) write(launch volumeLaunch) {
	m := launch.machine
	if !slices.Contains(m.usersOf(launch.mount), launch.instance) {
		return
	}

	record := fmt.Appendf(nil, "%d\n", l.stats.Writes)
	if err := appendToFile(filepath.Join(launch.mount.Dir, tableFile), record); err != nil {
		m.w.violate("volume keeps its data", "%s cannot write: %v", launch, err)
		return
	}
	l.table = append(l.table, record...)
	l.stats.Writes++

	time.AfterFunc(writeEvery, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.write(launch)
	})
}

func appendToFile(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}

	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// stopVolumeUsers ends the writes to the volume after the nodes have ended, and counts its launches.
func (w *World) stopVolumeUsers() {
	l := w.volumes
	l.mu.Lock()
	defer l.mu.Unlock()

	for id, launch := range l.launches {
		launch.machine.driver.End(id, driver.Exit{}, "")
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Volumes = l.stats
}

// notConvergedVolumes reports work on the volume that is left, in the state or on the disks.
func (w *World) notConvergedVolumes(s *fsm.State, say func(string, ...any)) {
	if !w.opt.Volumes {
		return
	}
	vs, v, err := s.LookupVolume(volumeGroup, volumeName)
	if err != nil {
		say("%v", err)
		return
	}

	if v.State != fsm.VolumeReady {
		say("the volume is %s: %s", v.State, v.Reason)
	}
	if vs.Move != nil {
		say("the move to %s is %s: %s", vs.Move.To, vs.Move.Phase, vs.Move.Reason)
	}
	if slices.ContainsFunc(vs.Copies, func(c fsm.VolumeCopy) bool { return c.Deleting }) {
		say("a copy of the volume is still to be deleted")
	}

	for _, m := range w.remaining() {
		for _, d := range m.volumeDirectories() {
			isCurrent := m.name == vs.Node && d.Identity == volumes.IdentityOf(volumeGroup, v)
			isListed := slices.ContainsFunc(vs.Copies, func(c fsm.VolumeCopy) bool {
				return c.Node == m.name && c.ID == d.ID && c.Generation == d.Generation
			})
			if !isCurrent && (!isListed || d.State == volumes.Active) {
				say("%s has the stray directory %s, which is %s", m.name, d.Identity, d.State)
			}
		}
	}
}
