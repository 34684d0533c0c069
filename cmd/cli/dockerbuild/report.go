package dockerbuild

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
)

// report is the directory into which docker build writes which image it has built.
type report struct{ dir string }

func (r report) idFile() string       { return filepath.Join(r.dir, "id") }
func (r report) metadataFile() string { return filepath.Join(r.dir, "metadata") }

func (r report) idFlag() string       { return "--iidfile=" + r.idFile() }
func (r report) metadataFlag() string { return "--metadata-file=" + r.metadataFile() }

// ids returns the IDs under which the engine may know the image: the reported ID, and the digest of its manifest if
// the build has written metadata.
func (r report) ids() ([]string, error) {
	id, err := os.ReadFile(r.idFile()) //archtest:ok docker has written it
	if err != nil {
		return nil, err
	}
	ids := []string{strings.TrimSpace(string(id))}

	var metadata struct {
		Digest string `json:"containerimage.digest"`
	}
	raw, err := os.ReadFile(r.metadataFile()) //archtest:ok docker has written it
	if err == nil && json.Unmarshal(raw, &metadata) == nil && metadata.Digest != "" {
		ids = append(ids, metadata.Digest)
	}
	return ids, nil
}
