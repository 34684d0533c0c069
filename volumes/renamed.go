package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// explainAbsence names the directories of the store that have the marker of an absent one, or else returns absent.
// They are only read: a user may have renamed one in order to keep it out of use.
func (s *Store) explainAbsence(id Identity, absent error) error {
	entries, _ := os.ReadDir(s.root) // what cannot be listed explains nothing

	var names []string
	for _, e := range entries {
		if hasMarkerOf(filepath.Join(s.root, e.Name()), id) {
			names = append(names, strconv.Quote(e.Name()))
		}
	}
	if len(names) == 0 {
		return absent
	}

	// The path comes last, because the state keeps only the beginning of a long reason.
	return fmt.Errorf("its directory must be named %s, but was found as %s; if that has the current data, rename it in %s", id, strings.Join(names, " and "), s.root)
}

func hasMarkerOf(dir string, id Identity) bool {
	info, err := os.Stat(filepath.Join(dir, markerFile))
	if err != nil || !info.Mode().IsRegular() { // opening a FIFO would block
		return false
	}

	_, err = readMarkerIn(dir, id)
	return err == nil
}
