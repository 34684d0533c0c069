package archive

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// A part that has the files of a group's volumes is named volume/GROUP, as a dump is. Its section is files/GROUP,
// so that a version which would feed it to a restore command refuses the backup.

// SectionOf returns the name of the section that has a part.
func SectionOf(p client.BackupPart) string {
	if p.Files {
		return files + strings.TrimPrefix(p.Name, Volume)
	}
	return p.Name
}

// partOf returns the empty part that a section begins.
func partOf(section string) client.BackupPart {
	if group, isFiles := strings.CutPrefix(section, files); isFiles {
		return client.BackupPart{Name: Volume + group, Files: true}
	}
	return client.BackupPart{Name: section}
}

// Part returns the part with a name.
func (c *Contents) Part(name string) (client.BackupPart, bool) {
	k := slices.IndexFunc(c.Summary.Parts, func(p client.BackupPart) bool { return p.Name == name })
	if k < 0 {
		return client.BackupPart{}, false
	}
	return c.Summary.Parts[k], true
}

// EmptyVolumesOf returns the volumes of a part whose files have no data, as GROUP/NAME.
func (c *Contents) EmptyVolumesOf(part string) (titles []string) {
	for _, name := range c.Files[part].Empty {
		titles = append(titles, strings.TrimPrefix(part, Volume)+"/"+name)
	}
	return titles
}

func (c *Contents) emptyVolumes() (titles []string) {
	for _, part := range c.Summary.Parts {
		titles = append(titles, c.EmptyVolumesOf(part.Name)...)
	}
	return titles
}

func (v *verifier) readFiles(part *client.BackupPart) error {
	stream := &partReader{v: v, part: part}
	contents, failure := volumecopy.Check(stream)

	// An aborted section does not count, whatever it has.
	if _, err := io.Copy(io.Discard, stream); err != nil {
		return err
	}
	if errors.Is(failure, volumecopy.ErrLaterFormat) {
		return failure
	}
	if failure != nil {
		return errDamaged("%.100q: %v", part.Name, failure)
	}

	if v.Files == nil {
		v.Files = map[string]volumecopy.Contents{}
	}
	v.Files[part.Name] = contents
	return nil
}

// partReader reads the present section, and counts it.
type partReader struct {
	v    *verifier
	part *client.BackupPart
}

// Read implements [io.Reader].
func (r *partReader) Read(b []byte) (int, error) {
	n, err := r.v.r.Read(b)
	r.part.Bytes += int64(n)
	r.v.report(*r.part)
	return n, err
}
