package archive

import (
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/replica"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// maxTrailer bounds the trailer, which lists tokens and parts.
const maxTrailer = 64 << 20

// Contents is what a verified backup has.
type Contents struct {
	Trailer
	State *fsm.State
	// Files describes the parts that have the files of volumes, by their names.
	Files map[string]volumecopy.Contents
	// layouts has the layouts that keyspaces got while they were saved, in order.
	layouts map[string][]fsm.StoredLayout
}

// Has reports whether the backup has a part.
func (c *Contents) Has(name string) bool {
	_, has := c.Part(name)
	return has
}

// Verify reads a whole backup, and checks all that a restore relies on. progress may be nil.
func Verify(file io.Reader, recoveryKey string, progress func(client.BackupProgress)) (*Contents, error) {
	whole := newMeter()
	r, err := NewReader(io.TeeReader(file, whole), recoveryKey)
	if err != nil {
		return nil, err
	}

	v := &verifier{r: r, progress: progress}
	if err := v.readState(); err != nil {
		return nil, err
	}
	if err := v.readParts(); err != nil {
		return nil, err
	}
	if err := v.readTrailer(); err != nil {
		return nil, err
	}

	v.Summary.EmptyVolumes = v.emptyVolumes() // a node of 0.4.0 has not listed them
	v.Summary.Bytes = whole.bytes
	v.Summary.SHA256 = whole.sha256()
	return &v.Contents, nil
}

type verifier struct {
	Contents
	r        *Reader
	progress func(client.BackupProgress)
	found    []client.BackupPart
	// newestEpoch is that of the highest fencing number.
	newestEpoch uint64
}

func (v *verifier) report(p client.BackupPart) {
	if v.progress != nil {
		v.progress(client.BackupProgress{Step: "verifying " + p.Name, Keys: p.Keys, Bytes: p.Bytes})
	}
}

func (v *verifier) readState() error {
	name, err := v.r.Next()
	if err != nil {
		return err
	}
	if name != State {
		return errDamaged("it does not begin with the state")
	}

	v.State, err = fsm.ReadSnapshot(io.LimitReader(v.r, fsm.MaxRestoreBytes))
	if err != nil && v.r.end != nil && !errors.Is(v.r.end, io.EOF) {
		return v.r.unreadable()
	}
	return err
}

// readParts reads the sections up to the trailer.
func (v *verifier) readParts() error {
	seen := map[string]bool{}
	aborted := "" // the section before this one, if it was
	for {
		name, err := v.r.Next()
		if err != nil || name == trailer {
			return err
		}
		if keyspace, isLayout := strings.CutPrefix(name, layout); isLayout {
			if err := v.readLayout(keyspace, aborted, seen[Keyspace+keyspace]); err != nil {
				return err
			}
			delete(seen, Keyspace+keyspace)
			aborted = ""
			continue
		}

		part := partOf(name)
		if seen[part.Name] {
			return errDamaged("it has %.100q twice", part.Name)
		}
		seen[part.Name] = true
		aborted = ""

		switch kind, _, _ := strings.Cut(name, "/"); kind + "/" {
		case Keyspace:
			err = v.readKeyspace(&part)
		case Artifact, Volume:
			err = v.readBytes(&part)
		case files:
			err = v.readFiles(&part)
		default:
			return fsm.Errorf(fsm.Invalid, "backup", "", "has %.100q, which this version does not know", name).WithHint("use a newer paceline")
		}

		if errors.Is(err, errAborted) {
			aborted = name
			continue
		}
		if err != nil {
			return err
		}
		v.found = append(v.found, part)
	}
}

func (v *verifier) readBytes(part *client.BackupPart) error {
	content := newMeter()
	for {
		b, err := v.r.data()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}

		_, _ = content.Write(b) // a hash never fails
		part.Bytes = content.bytes
		v.report(*part)
	}

	digest, isArtifact := strings.CutPrefix(part.Name, Artifact)
	if isArtifact && digest != fsm.DigestPrefix+content.sha256() {
		return errDamaged("%.100q does not match its digest", part.Name)
	}
	return nil
}

func (v *verifier) readKeyspace(part *client.BackupPart) error {
	k, exists := v.Keyspace(strings.TrimPrefix(part.Name, Keyspace))
	if !exists || k.HasOwners() || k.Validate() != nil {
		return errDamaged("its state does not describe %.100q", part.Name)
	}

	order := PageOrder{Keyspace: k}
	for {
		page, err := v.r.ReadPage()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		if !order.Accepts(page) {
			return errDamaged("shard %d of keyspace %s has keys that are out of place", page.Shard, k.Name)
		}

		if !k.Multi() {
			v.newestEpoch = max(v.newestEpoch, replica.EpochOf(replica.Number(order.last)))
		}
		part.Keys += int64(len(page.Entries))
		part.Bytes += page.Bytes()
		v.report(*part)
	}
}

// PageOrder follows the pages of a keyspace. One page that it refuses makes [Verify] refuse the whole file.
type PageOrder struct {
	Keyspace *fsm.Keyspace
	shard    int
	last     uint64
}

// Accepts reports whether a page, which has entries, may come next.
func (o *PageOrder) Accepts(page *Page) bool {
	if page.Shard > o.shard {
		o.shard, o.last = page.Shard, 0
	}
	if page.Shard != o.shard || !isValidPage(o.Keyspace, page, o.last) {
		return false
	}

	o.last = page.Entries[len(page.Entries)-1].Revision
	return true
}

// isValidPage reports whether the keys of a page belong to its shard, and its revisions do not descend from after.
// Those of a multi keyspace repeat only within a page.
func isValidPage(k *fsm.Keyspace, page *Page, after uint64) bool {
	for n, e := range page.Entries {
		mayRepeat := e.Revision != 0 && (n > 0 || !k.Multi())
		if e.Revision < after || (e.Revision == after && !mayRepeat) {
			return false
		}
		after = e.Revision

		shard, err := sharding.ShardOf(k, e.Key)
		if err != nil || shard != page.Shard {
			return false
		}
	}
	return true
}

func (v *verifier) readTrailer() error {
	raw, err := io.ReadAll(io.LimitReader(v.r, maxTrailer))
	if err != nil {
		return v.r.unreadable()
	}
	if _, err := v.r.plain.ReadByte(); !errors.Is(err, io.EOF) { // age reports a stream without its last chunk here
		return v.r.blame(errDamaged("it does not end after its summary"))
	}

	switch {
	case json.Unmarshal(raw, &v.Trailer) != nil || v.Summary.ID == "":
		return errDamaged("its summary does not decode")
	case !slices.EqualFunc(v.Summary.Parts, v.found, hasSameContent) || v.Summary.Revision < v.newestEpoch:
		return errDamaged("it does not have what its summary lists")
	}
	return nil
}

// hasSameContent compares what a section shows of its part.
func hasSameContent(a, b client.BackupPart) bool {
	return a.Name == b.Name && a.Keys == b.Keys && a.Bytes == b.Bytes && a.Files == b.Files
}
