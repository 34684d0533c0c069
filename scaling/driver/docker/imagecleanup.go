package docker

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

const (
	// addedImagesFile lies among the records. No instance has this id.
	addedImagesFile = ".images"
	// imageGrace is how long an image stays after it was added, since it may be for a version that is newer than the state.
	imageGrace = 5 * time.Minute
)

// addedImage is a name that this node has added to the engine, by a pull or by loading an artifact. The tag that pins a
// local image is none: that image may have no other copy, and a backup may name it.
type addedImage struct {
	// ID is what the name stood for then. If it stands for another image now, it is no longer ours.
	ID string `json:"id"`
	// Need is the [imageNeed] of the templates that use it.
	Need string    `json:"need"`
	At   time.Time `json:"at"`
}

// addedImages is the durable list of those names. A name is recorded after the engine has it, so a crash can leave an
// image behind, but never claims somebody else's.
type addedImages struct {
	file string

	mu     sync.Mutex
	byName map[string]addedImage
}

func (a *addedImages) load(dir string) {
	a.file = filepath.Join(dir, addedImagesFile)
	raw, _ := os.ReadFile(a.file) // without the list, nothing is removed
	if json.Unmarshal(raw, &a.byName) != nil || a.byName == nil {
		a.byName = map[string]addedImage{}
	}
}

func (a *addedImages) all() map[string]addedImage {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.byName)
}

func (a *addedImages) edit(change func(byName map[string]addedImage)) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	before := maps.Clone(a.byName)
	change(a.byName)
	if maps.Equal(before, a.byName) {
		return nil
	}

	raw, err := json.Marshal(a.byName)
	if err != nil {
		return err
	}
	return durable.WriteFile(a.file, raw)
}

// noteAdded records that this node has given an image a name.
func (d *Driver) noteAdded(name, id, need string) {
	err := d.added.edit(func(byName map[string]addedImage) {
		byName[name] = addedImage{ID: id, Need: need, At: time.Now().UTC()}
	})
	if err != nil {
		d.cfg.Logger.Warn("cannot record an image, which may stay in the engine when it is no longer needed", "image", name, "error", err)
	}
}

// need identifies the image of a reference, however it spells the repository.
func (r imageRef) need() string {
	if r.Digest != "" {
		return r.repository.Name() + "@" + r.Digest
	}
	return r.repository.Name() + ":" + r.Tag
}

// imageNeed identifies the image of a template: by its artifact, or else by its reference.
func imageNeed(t *fsm.Template) string {
	ref, err := parseRef(t.Image)
	if t.Artifact != "" || err != nil {
		return t.Artifact
	}
	return ref.need()
}

// keptImages returns the imageNeed of every version that a state keeps, including those that a revert of volumes would run.
func keptImages(s *fsm.State) map[string]bool {
	needs := map[string]bool{}
	for _, versions := range []*fsm.Table[fsm.Template]{&s.Templates, &s.TemplateVersions} {
		for _, t := range versions.All() {
			needs[imageNeed(t)] = true
		}
	}

	for _, vs := range s.VolumeSets.All() {
		earlier := vs.Earlier
		if vs.HeldFor != nil {
			earlier = append(slices.Clip(earlier), *vs.HeldFor)
		}
		for _, e := range earlier {
			if e.Template != nil {
				needs[imageNeed(e.Template)] = true
			}
		}
	}
	return needs
}

// RemoveUnusedImages removes the images that this node has added to the engine, and that no kept version
// needs. local may be old; before anything is removed, confirm must return the cluster's current state.
func (d *Driver) RemoveUnusedImages(ctx context.Context, local *fsm.State, confirm func(context.Context) (*fsm.State, error), now time.Time) error {
	if len(d.unusedImages(local, now)) == 0 {
		return nil
	}

	current, err := confirm(ctx)
	if err != nil {
		return err
	}

	unused := d.unusedImages(current, now)
	for _, name := range slices.Sorted(maps.Keys(unused)) {
		err = errors.Join(err, d.removeAdded(ctx, name, unused[name]))
	}
	return err
}

func (d *Driver) unusedImages(s *fsm.State, now time.Time) map[string]addedImage {
	unused := d.added.all()
	if len(unused) == 0 || !s.Nodes.Has(d.cfg.Node) {
		return nil
	}

	needs := keptImages(s)
	maps.DeleteFunc(unused, func(_ string, img addedImage) bool { return needs[img.Need] || now.Sub(img.At) < imageGrace })
	return unused
}

// removeAdded never uses force: the engine keeps an image that has a container or another name. What it keeps for a
// container, what has a tag of the operator's, or what a launch may be about to use, is tried again later.
func (d *Driver) removeAdded(ctx context.Context, name string, added addedImage) error {
	if !d.starting.TryLock() {
		return nil
	}
	defer d.starting.Unlock()

	img, err := d.inspectImage(ctx, name)
	if err == nil && img.ID == added.ID {
		if img.wouldLoseTags(name) {
			return nil
		}
		err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
			_, err := api.ImageRemove(ctx, name, client.ImageRemoveOptions{PruneChildren: true})
			return err
		})
		if err == nil {
			d.cfg.Logger.Info("removed an image that no kept version needs", "image", name)
		}
	}

	switch {
	case refusedAs(err, errdefs.ErrConflict):
		return nil
	case err != nil && !isNotFound(err):
		return err
	}
	return d.added.edit(func(byName map[string]addedImage) { delete(byName, name) })
}

// wouldLoseTags reports whether a name is a digest, and the image has a tag in the same repository. The containerd store removes
// such tags with the digest.
func (i image) wouldLoseTags(name string) bool {
	ref, err := parseRef(name)
	return err == nil && ref.Digest != "" && i.hasTagIn(ref)
}
