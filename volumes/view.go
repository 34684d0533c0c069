package volumes

import (
	"context"
	"maps"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// measureWait is how long a listing waits for measurements. Larger volumes show the previous one.
const measureWait = 200 * time.Millisecond

// Volumes returns what this node has on its disk, whatever the state says.
func (m *Manager) Volumes(ctx context.Context) (client.NodeVolumes, error) {
	dirs, err := m.store.List()
	if err != nil {
		return client.NodeVolumes{}, err
	}

	m.sizes.keepOnly(dirs)
	var measured []<-chan struct{}
	for _, d := range dirs {
		measured = append(measured, m.measureIfOld(d.Identity, measureOnRequestEvery))
	}

	ctx, cancel := context.WithTimeout(ctx, measureWait)
	defer cancel()
	for _, done := range measured {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}

	view := client.NodeVolumes{Node: m.cfg.Node, Unconfined: m.isUnconfined(), FreeBytes: m.freeBytes()}
	for _, d := range dirs {
		view.Directories = append(view.Directories, m.viewOf(d))
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	view.Progress = maps.Clone(m.progress)
	return view, nil
}

// freeBytes returns nil if the free space is unknown.
func (m *Manager) freeBytes() *int64 {
	if m.cfg.FreeBytes == nil {
		return nil
	}

	for _, dir := range []string{m.store.root, filepath.Dir(m.store.root)} { // the first volume creates the root
		free, err := m.cfg.FreeBytes(dir)
		if err == nil {
			return &free
		}
	}
	return nil
}

func (m *Manager) viewOf(d Directory) client.VolumeDirectory {
	view := client.VolumeDirectory{
		Group: d.Group, Name: d.Name, ID: d.ID, Generation: d.Generation, AdoptedAt: d.adoptedAt,
		Node: m.cfg.Node, Path: m.store.DataDir(d.Identity), State: string(d.State), Emptied: m.store.isEmptied(d.Identity),
	}

	u := m.sizes.usageOf(d.Identity)
	if u != nil {
		view.Bytes, view.ModifiedAt = new(u.Bytes), u.ModifiedAt.UTC()
	}
	return view
}
