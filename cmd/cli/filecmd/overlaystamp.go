package filecmd

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// overlayLabel is the label in which a group has its [overlayStamp]. A template's label would cause a rollout.
const overlayLabel = "paceline.overlay"

// overlayStamp identifies the overlay with which a group is applied, as FILE@HASH; it is empty for none. By it, a plan shows
// that a folder lacks the overlay. The hash tells the file that an earlier --host has saved from one with further settings.
type overlayStamp string

func stampOf(env *command.Env, overlay string) (overlayStamp, error) {
	text, err := env.In.Drafts.ReadFile(overlay)
	if err != nil {
		return "", spec.AsUsage(err)
	}

	words := strings.Join(strings.Fields(string(text)), " ") // a checkout may change the line ends
	return overlayStamp(fmt.Sprintf("%s@%.4x", filepath.Base(overlay), sha256.Sum256([]byte(words)))), nil
}

// addTo adds the stamp to the fields of a resource, if that is a group. It leaves labels of a wrong type for the cluster to refuse.
func (s overlayStamp) addTo(kind string, fields map[string]any) {
	_, isObject := fields["labels"].(map[string]any)
	hasValidLabels := isObject || fields["labels"] == nil
	if s != "" && kind == fsm.KindGroup && hasValidLabels {
		client.MergePatch(fields, map[string]any{"labels": map[string]any{overlayLabel: string(s)}})
	}
}

// fileOfStamp returns the overlay's file name in a value of [overlayLabel], or "".
func fileOfStamp(label any) string {
	stamp, _ := label.(string)
	file, _, _ := strings.Cut(stamp, "@")
	return file
}

// reasonToReviewOverlay returns why a plan would reset what an overlay has set, or "". The files then lack the overlay, or a
// folder's deploy has only just drafted it.
func (f *fileFlags) reasonToReviewOverlay(plan *fsm.Plan) string {
	isMissing := func(file string) bool {
		if file == "" || !f.isFolder {
			return file == ""
		}
		_, err := os.Stat(filepath.Join(filepath.Dir(f.files[0]), file))
		return err != nil
	}

	for _, i := range plan.Items {
		for _, c := range i.Changes {
			if i.Kind == fsm.KindGroup && c.Field == "labels."+overlayLabel && c.From != nil && isMissing(fileOfStamp(c.To)) {
				return fmt.Sprintf("group %s was deployed with %s, which is missing here, so all that this file has set would be reset", i.Name, fileOfStamp(c.From))
			}
		}
	}
	return ""
}
