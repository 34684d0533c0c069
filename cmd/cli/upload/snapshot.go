package upload

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// savedTurnName matches the names that `paceline durable save-turn` chooses.
var savedTurnName = regexp.MustCompile(`^turn-[0-9a-f]{8}\.json$`)

// maxSavedTurn bounds a file that isSavedTurn reads.
const maxSavedTurn = 16 << 20

// isSavedTurn reports whether a file is a saved turn, which has a customer's data. Ordinary files have such names too,
// such as turn-20240101.json, so the name decides only if the content cannot be read.
func isSavedTurn(file string, info os.FileInfo) bool {
	name := filepath.Base(file)
	if !info.Mode().IsRegular() || !strings.HasPrefix(name, "turn-") || !strings.HasSuffix(name, ".json") {
		return false
	}

	text, err := textfile.ReadFile(file, maxSavedTurn)
	if err != nil || !json.Valid(text) {
		return savedTurnName.MatchString(name)
	}

	var turn struct{ ID, Time, Kind json.RawMessage }
	return json.Unmarshal(text, &turn) == nil && turn.ID != nil && turn.Time != nil && turn.Kind != nil
}

// IsExecutable reports whether an entry of an artifact is an executable file.
func IsExecutable(h *tar.Header) bool { return h.Typeflag == tar.TypeReg && h.Mode&0o111 != 0 }

// Snapshot is a packed artifact in a scratch file, which later changes of its source do not affect.
type Snapshot struct {
	Digest string
	file   *os.File
}

// TakeSnapshot packs an artifact. The caller closes the result.
func TakeSnapshot(pack PackFunc) (*Snapshot, error) {
	file, err := os.CreateTemp("", "paceline-upload-") //archtest:ok a scratch file
	if err != nil {
		return nil, err
	}
	_ = os.Remove(file.Name()) // now, so that nothing is left after a kill

	digest, err := pack(file)
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return &Snapshot{Digest: digest, file: file}, nil
}

func (s *Snapshot) content() io.Reader { return io.NewSectionReader(s.file, 0, math.MaxInt64) }

// Pack is a [PackFunc].
func (s *Snapshot) Pack(w io.Writer) (string, error) {
	_, err := io.Copy(w, s.content())
	return s.Digest, err
}

// Find returns the paths of the entries that match.
func (s *Snapshot) Find(matches func(*tar.Header) bool) (names []string, err error) {
	for archive := tar.NewReader(s.content()); ; {
		h, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			return names, nil
		case err != nil:
			return nil, err
		case matches(h):
			names = append(names, h.Name)
		}
	}
}

// Warn names the packages that are missing in an upload of source.
func (s *Snapshot) Warn(out *output.Printer, source string) {
	warnOfMissingPackages(out, source, s.content())
}

// Close frees the scratch file.
func (s *Snapshot) Close() { _ = s.file.Close() }
