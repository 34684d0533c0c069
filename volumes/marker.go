package volumes

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// State is a step in the life of a directory. A created one begins as active.
//
//	incoming ⇄ complete ─► active ─► retired
//	    └──────── adopted ───▲──────────┘ adopted, reinstated
//
//	complete, active ── old disk ─► held ── adopted ─► active
type State string

// The states of a directory.
const (
	// Incoming is being filled by a move.
	Incoming State = client.DirectoryIncoming
	// Complete has been verified and synced by the final pass of a move.
	Complete State = client.DirectoryComplete
	// Active is the only state in which instances use a directory.
	Active State = client.DirectoryActive
	// Retired was active, and is not used again unless a user adopts it, or the state reinstates it.
	Retired State = client.DirectoryRetired
	// Held is on a disk that may be an old copy, and is not used unless a user adopts it.
	Held State = client.DirectoryHeld
)

const (
	markerFile   = "volume.json"
	markerFormat = 1
	maxMarker    = 64 << 10
)

// marker is what a directory says of itself. It lies beside the data, out of the instance's reach.
type marker struct {
	Format int `json:"format"`
	Identity
	State State `json:"state"`
	// Attempt is that of the move which has completed the directory.
	Attempt int `json:"attempt,omitempty"`
	// Used is set once the data directory has been seen with a file in it.
	Used bool `json:"used,omitempty"`
	// Filled is set once a driver has given it its first files, which may be none.
	Filled bool `json:"filled,omitempty"`
	// EmptiedInUse is set once it has been seen empty again while an instance could write to it. Files then prove nothing.
	EmptiedInUse bool `json:"emptiedInUse,omitempty"`
	// MayBeEmpty is set while its programs empty it on purpose, so that this is no loss.
	MayBeEmpty bool `json:"mayBeEmpty,omitempty"`
	// Drivers may have instances on the directory.
	Drivers []string `json:"drivers,omitempty"`
	// AdoptedAt is the time of the last adoption that has been carried out.
	AdoptedAt time.Time `json:"adoptedAt,omitzero"`
	// Finding is that of the last [Store.Hold] which State accounts for.
	Finding string `json:"finding,omitempty"`
}

// The ways in which a directory is not the one that its name says.
var (
	errAbsent   = errors.New("does not exist")
	errUnmarked = errors.New("has no valid " + markerFile)
	errForeign  = errors.New("belongs to another volume")
)

// readMarker returns the marker of a directory, if it has that directory's identity. A pending hold is applied to it.
func (s *Store) readMarker(id Identity) (marker, error) {
	if err := id.validate(); err != nil {
		return marker{}, err
	}
	finding, err := s.pendingFinding()
	if err != nil {
		return marker{}, err
	}

	m, err := readMarkerIn(s.dirOf(id), id)
	return m.after(finding), err
}

func readMarkerIn(dir string, id Identity) (marker, error) {
	_, err := os.Stat(dir)
	if errors.Is(err, os.ErrNotExist) {
		return marker{}, fmt.Errorf("directory %s %w", dir, errAbsent)
	}

	raw, err := readAtMost(filepath.Join(dir, markerFile), maxMarker)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return marker{}, err
	}

	var m marker
	err = json.Unmarshal(raw, &m)
	switch {
	case m.Format > markerFormat:
		return marker{}, fmt.Errorf("directory %s was written by a newer release of Paceline; upgrade this node", dir)
	case err != nil || m.Format < 1:
		return marker{}, fmt.Errorf("directory %s %w", dir, errUnmarked)
	case m.Identity != id:
		return marker{}, fmt.Errorf("directory %s %w, %q", dir, errForeign, m.Identity)
	}
	return m, nil
}

// writeMarker replaces the marker of a directory. A crash leaves the old or the new one.
func (s *Store) writeMarker(m marker) error {
	finding, err := s.pendingFinding()
	if err != nil {
		return err
	}

	m.Format = markerFormat
	m.Finding = cmp.Or(finding, m.Finding)
	raw, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(s.dirOf(m.Identity), markerFile), append(raw, '\n'))
}

func readAtMost(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read

	return io.ReadAll(io.LimitReader(f, limit))
}
