package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/fsm"
)

// savesFiles reports whether a part is the files of a group.
func (v *saver) savesFiles(part string) bool {
	group, isVolume := strings.CutPrefix(part, archive.Volume)
	return isVolume && v.state.BackupMethodOf(group) == fsm.BackupByFiles
}

// saveFiles has the node of a group's volumes send their files. That needs no instance.
func (v *saver) saveFiles(ctx context.Context, w *partWriter, group string) error {
	now, err := v.currentState(ctx)
	if err != nil {
		return err
	}
	if v.state.IsLoading(group) || now.IsLoading(group) {
		return errors.New("it still awaits the data of an earlier backup")
	}

	var gate gate
	paused, empty, err := v.cfg.Files.SaveFiles(ctx, gate.writer(w), v.state, now, group)
	gate.close()

	if known, is := errors.AsType[*fsm.Error](err); is && known.Hint != "" {
		return fmt.Errorf("%w; %s", err, known.Hint) // an omission has no field for it
	}
	if err != nil {
		return err
	}

	w.part.Paused = fsm.Duration(paused)
	for _, name := range empty {
		v.Summary.EmptyVolumes = append(v.Summary.EmptyVolumes, group+"/"+name)
	}
	return nil
}
