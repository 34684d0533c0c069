package devdir

import (
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"

	"github.com/pacelinehq/paceline/internal/sys/fileowner"
)

// maxMarker is more than two paths take.
const maxMarker = 16 << 10

// Leftovers yields the directories of the user's devs that were killed, locked. The caller closes each. A directory for which
// isWanted reports true becomes the user's instead: it only loses its marker.
func Leftovers(isWanted func(dir string) bool) iter.Seq[*Dir] {
	return func(yield func(*Dir) bool) {
		for _, path := range ownDirs() {
			d := lockLeftover(path)
			switch {
			case d == nil:
			case isWanted(d.path):
				_ = os.Remove(d.marker.Name()) // the directory is the user's own, and writable
				_ = d.marker.Close()
			case !yield(d):
				return
			}
		}
	}
}

// ownDirs returns the directories of this user's devs, whether they run or not.
func ownDirs() (paths []string) {
	parent, err := tempDir()
	if err != nil {
		return nil // Make reports it
	}

	entries, _ := os.ReadDir(parent) // it may be closed to listing
	for _, entry := range entries {
		path := filepath.Join(parent, entry.Name())
		if strings.HasPrefix(entry.Name(), prefix) && isOwn(path, fs.ModeDir) && isOwn(filepath.Join(path, markerFile), 0) {
			paths = append(paths, path)
		}
	}
	return paths
}

// lockLeftover returns one of [ownDirs], locked, if its dev has left it; otherwise nil.
func lockLeftover(path string) *Dir {
	name := filepath.Join(path, markerFile)
	marker, err := os.OpenFile(name, os.O_RDWR, 0) //archtest:ok a lock, for which NFS needs write access
	if err != nil {
		return nil
	}

	var text []byte
	if tryLock(marker) && isOwn(path, fs.ModeDir) && isOwn(name, 0) { // another start may just have removed it
		text, _ = io.ReadAll(io.LimitReader(marker, maxMarker)) // without its text, the directory stays
	}

	kept, isOriginal := strings.CutPrefix(string(text), path+separator)
	if !isOriginal {
		_ = marker.Close() // nothing was written
		return nil
	}
	return &Dir{path: path, kept: kept, marker: marker}
}

// isOwn reports whether a path itself has a type, belongs to this user, and cannot be written by others.
func isOwn(path string, fileType fs.FileMode) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}

	uid, _, isKnown := fileowner.Of(info)
	return isKnown && uid == os.Geteuid() && info.Mode().Type() == fileType && info.Mode().Perm()&0o022 == 0
}
