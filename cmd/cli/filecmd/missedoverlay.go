package filecmd

import (
	"path/filepath"
	"reflect"
	"slices"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// checkMissedOverlay refuses a resource that would undo the cluster's overlay in the working directory. Settings get no overlay if they
// come through a pipe or under another name, as after envsubst.
func (f *fleet) checkMissedOverlay(env *command.Env, cluster namer) error {
	others := slices.DeleteFunc(slices.Clone(f.items), func(i Item) bool { return filepath.Base(i.artifactFile) == SettingsFile })
	overlays, _ := filepath.Glob(OverlayFile("*")) // the pattern is valid
	if cluster == nil || len(others) == 0 || !slices.ContainsFunc(overlays, isOverlay) {
		return nil
	}

	name, err := cluster()
	if err != nil || name == "" || !slices.Contains(overlays, OverlayFile(name)) {
		return err
	}

	overlay := &fleet{sources: map[string]string{}}
	if err := addFile(env, overlay, OverlayFile(name)); err != nil {
		return err
	}

	for _, patch := range overlay.items {
		k := slices.IndexFunc(others, func(i Item) bool { return i.String() == patch.String() })
		if k >= 0 && !isPatched(others[k].Fields, patch.Fields) {
			return exit.Usagef("%s: %s would undo %s, which is added only to %s", others[k].source, patch, patch.source, SettingsFile).
				WithHint("define it in " + SettingsFile + ", and pass that file by its name; or run this command in another directory")
		}
	}
	return nil
}

// isPatched reports whether fields already have all that a merge patch sets, and nothing that it removes.
func isPatched(fields, patch map[string]any) bool {
	for key, value := range patch {
		inner, isObject := value.(map[string]any)
		own, _ := fields[key].(map[string]any)
		if (isObject && !isPatched(own, inner)) || (!isObject && !reflect.DeepEqual(fields[key], value)) {
			return false
		}
	}
	return true
}
