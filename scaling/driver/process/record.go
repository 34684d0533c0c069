//go:build unix

package process

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// step is how far an instance has come, on disk.
//
//	intent ──► started ──► ended
//	   └───────────────────►┘  (found dead after a restart of the node)
type step string

const (
	// intent is written, and synced, before the process may exist.
	intent step = "intent"
	// started has a pid.
	started step = "started"
	// ended is never started again.
	ended step = "ended"
)

// record is what the driver keeps of an instance on disk, so that the next
// process of the node finds it again.
type record struct {
	ID        string        `json:"id"`
	Group     string        `json:"group"`
	Term      uint64        `json:"term"`
	Step      step          `json:"step"`
	Argv      []string      `json:"argv"`
	Resources fsm.Resources `json:"resources"`
	Host      string        `json:"host"`
	Port      int           `json:"port"`
	// Artifact is the directory with the files of the artifact, if there is one.
	Artifact string `json:"artifact,omitempty"`
	// Volumes are those that the instance mounts.
	Volumes []driver.Volume `json:"volumes,omitempty"`
	// VolumesDir is its $PACELINE_VOLUMES.
	VolumesDir string `json:"volumesDir,omitempty"`
	// Survivors says that an instance with volumes has ended, but not all of its processes have.
	Survivors bool `json:"survivors,omitempty"`
	// Lineage is inherited by all of its processes; 0 if it has none.
	Lineage uint64 `json:"lineage,omitempty"`
	// PID, Start and Boot identify the process: a pid alone is used again.
	PID       int          `json:"pid,omitempty"`
	Start     uint64       `json:"start,omitempty"`
	Boot      string       `json:"boot,omitempty"`
	StartedAt time.Time    `json:"startedAt"`
	Cgroup    []string     `json:"cgroup,omitempty"`
	Limits    string       `json:"limits"`
	Exit      *driver.Exit `json:"exit,omitempty"`
	// Stop is set once a graceful stop has sent its signal.
	Stop *stopProgress `json:"stop,omitempty"`
}

// stopProgress is how far a graceful stop has come.
type stopProgress struct {
	Signal  syscall.Signal `json:"signal"`
	Timeout time.Duration  `json:"timeout"`
	// Pending has the start times, by pid, of the processes that ran when the stop began and do not have the signal yet.
	Pending map[int]uint64 `json:"pending,omitempty"`
}

const recordFile = "state.json"

// save replaces the record on disk. A reader sees the old one or the new one.
// With sync the new one also survives a power cut.
func (r *record) save(dir string, sync bool) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}

	path := filepath.Join(dir, recordFile)
	if !sync {
		return durable.WriteUnsynced(path, b)
	}
	if err := durable.WriteFile(path, b); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(dir))
}

// load reads the record of an instance's directory. One that cannot be read
// is taken for an intent: the processes of the machine say what became of it.
func load(dir string) *record {
	id := filepath.Base(dir)
	r := &record{}
	b, err := readCapped(filepath.Join(dir, recordFile), maxRecord)
	if err != nil || json.Unmarshal(b, r) != nil || r.ID != id {
		return &record{ID: id, Step: intent, Limits: "unknown"}
	}
	return r
}

func readCapped(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	return io.ReadAll(io.LimitReader(f, limit))
}

// loadAll reads the records of every instance.
func loadAll(dir string) ([]*record, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var list []*record
	for _, e := range entries {
		if e.IsDir() && driver.CheckID(e.Name()) == nil {
			list = append(list, load(filepath.Join(dir, e.Name())))
		}
	}
	return list, nil
}
