package archive

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// ReadVolume calls use when r is at the part volume/GROUP, which use must read to its end. It succeeds only if that
// part is whole, and needs no other: a file that is cut off later still gives it.
func (r *Reader) ReadVolume(name string, use func(isFiles bool) error) error {
	isUsed := false
	for {
		section, err := r.Next()
		if err != nil {
			return err
		}
		if section == trailer {
			return r.explainAbsence(name)
		}

		part := partOf(section)
		if part.Name != name || isUsed {
			continue
		}

		isUsed = true
		if err := use(part.Files); !errors.Is(err, errAborted) {
			return err
		}
	}
}

// explainAbsence reads the trailer, and says why the backup lacks a part.
func (r *Reader) explainAbsence(name string) error {
	raw, err := io.ReadAll(io.LimitReader(r, maxTrailer))
	if err != nil {
		return r.unreadable()
	}
	var t Trailer
	if json.Unmarshal(raw, &t) != nil {
		return errDamaged("its summary does not decode")
	}
	return errAbsent(&t.Summary, name)
}

func errAbsent(s *client.BackupSummary, name string) error {
	for _, o := range s.LeftOut {
		if o.Name == name {
			return fsm.Errorf(fsm.NotFound, "backup", s.ID, "lacks %s: %s", name, o.Reason).WithHint("use another backup")
		}
	}

	var volumes []string
	for _, p := range s.Parts {
		if strings.HasPrefix(p.Name, Volume) {
			volumes = append(volumes, p.Name)
		}
	}
	return fsm.Errorf(fsm.NotFound, "backup", s.ID, "has no %.100q", name).WithHint("it has %s", cmp.Or(strings.Join(volumes, ", "), "no volumes"))
}
