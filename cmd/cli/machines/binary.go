package machines

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/binfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

const maxBinaryBytes = 512 << 20

// binary is Paceline for one platform.
type binary struct {
	sum string
	// compressed returns its content for the step "stage".
	compressed func() []byte
}

// findBinary returns the binary for a platform: that of --binary, or else this program or one that `make dist` has built beside it.
func (o *Operator) findBinary(platform string) (*binary, error) {
	file, version := o.Binary, "*"
	switch {
	case file != "":
	case binfile.PlatformOf(o.Executable) == platform:
		file = o.Executable
	default:
		file, version = filepath.Join(filepath.Dir(o.Executable), "..", "dist"), o.Version
	}

	missing := failure(fsm.NotFound, "there is no Paceline binary for %s", platform).
		WithHint("in Paceline's repository, run: make dist PLATFORMS=%s; then pass --binary with the path of the folder dist", platform)
	isDefaultFolder := o.Binary == "" && file != o.Executable
	if entries, err := os.ReadDir(file); err == nil || isDefaultFolder {
		var archives []string
		for _, entry := range entries {
			if isMatch, _ := path.Match("paceline_"+version+"_"+strings.Replace(platform, "/", "_", 1)+".tar.gz", entry.Name()); isMatch {
				archives = append(archives, entry.Name())
			}
		}

		if len(archives) > 1 {
			return nil, failure(fsm.Invalid, "%s has several versions for %s", file, platform).WithHint("pass one archive to --binary")
		}
		if len(archives) == 0 {
			return nil, missing
		}
		file = filepath.Join(file, archives[0])
	}

	content, err := readBinary(file)
	if err != nil {
		return nil, err
	}
	if binfile.Platform(content) != platform {
		missing.Message = fmt.Sprintf("%s is not a binary for %s", file, platform)
		return nil, missing
	}

	compress := func() []byte {
		var b bytes.Buffer
		w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // neither the level nor the buffer can fail
		_, _ = w.Write(content)
		_ = w.Close()
		return b.Bytes()
	}
	return &binary{sum: fmt.Sprintf("%x", sha256.Sum256(content)), compressed: sync.OnceValue(compress)}, nil
}

// readBinary reads a binary, or the one in an archive of `make dist`.
func readBinary(file string) ([]byte, error) {
	content, err := textfile.ReadValueFile(file, maxBinaryBytes)
	if err != nil {
		return nil, err
	}
	unzipped, err := gzip.NewReader(bytes.NewReader(content))
	if err != nil {
		return content, nil //nolint:nilerr // It is no archive.
	}

	archive := tar.NewReader(io.LimitReader(unzipped, maxBinaryBytes))
	for {
		header, err := archive.Next()
		if err != nil {
			return nil, failure(fsm.Invalid, "%s is damaged, or is not an archive of make dist", file)
		}
		if isBinary, _ := path.Match("*/paceline", header.Name); !isBinary {
			continue
		}

		content, err = io.ReadAll(archive)
		if err == nil {
			_, err = io.Copy(io.Discard, io.LimitReader(unzipped, maxBinaryBytes)) // which verifies the archive's checksum
		}
		if err != nil {
			return nil, failure(fsm.Invalid, "%s is damaged: %v", file, err)
		}
		return content, nil
	}
}

// stage puts the binary for its platform on each machine, beside the installed one. It returns their version.
func (o *Operator) stage(ctx context.Context, all []*machine) (version string, err error) {
	binaries := map[string]*binary{}
	for _, m := range all {
		if binaries[m.platform] != nil {
			continue
		}
		if binaries[m.platform], err = o.findBinary(m.platform); err != nil {
			return "", err
		}
	}

	err = onEach(all, func(m *machine) error {
		b := binaries[m.platform]
		var upload []byte
		if m.installedSum != b.sum {
			o.notef("%s: uploading paceline", m.target)
			upload = b.compressed()
		}

		m.stagedSum = b.sum
		output, err := m.shell.Run(ctx, upload, "stage", b.sum)
		m.stagedVersion = versionIn(output)
		return err
	})
	if err != nil {
		return "", err
	}
	return stagedVersion(all)
}

// stagedVersion returns the version that all machines have staged.
func stagedVersion(all []*machine) (version string, err error) {
	for _, m := range all {
		switch {
		case m.stagedVersion == "":
			return "", failure(fsm.Invalid, "the binary for %s is not Paceline", m.target)
		case m.stagedVersion != all[0].stagedVersion:
			return "", failure(fsm.Invalid, "the binary for %s has version %.64s, but the one for %s has %.64s", m.target, m.stagedVersion, all[0].target, all[0].stagedVersion).
				WithHint("build all platforms with make dist, and pass --binary with the path of the folder dist")
		}
		version = m.stagedVersion
	}
	return version, nil
}
