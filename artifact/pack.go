package artifact

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/ignorefile"
)

// Pack writes an executable, a directory, or the files of a tar or tar.gz as a tar archive,
// and returns its digest. Only names, contents and executable bits count. Of a directory,
// the directories called .git are left out, and what its .pacelineignore lists.
func Pack(ctx context.Context, w io.Writer, source string) (digest string, err error) {
	return PackExcept(ctx, w, source, func(string) (Filter, error) { return keepAll, nil })
}

// Filter reports whether [PackExcept] leaves an entry out. The name is relative to the root, with slashes, and a link's info is that of
// the link.
type Filter func(name string, info fs.FileInfo) (isLeftOut bool)

func keepAll(string, fs.FileInfo) bool { return false }

// PackExcept is [Pack] with a filter. Before it writes anything, it calls filterFor with the root of the files: the directory, or
// an unpacked copy of the source.
func PackExcept(ctx context.Context, w io.Writer, source string, filterFor func(root string) (Filter, error)) (digest string, err error) {
	info, err := os.Stat(source)
	switch {
	case err != nil:
		return "", err
	case info.IsDir():
		rules, err := ignorefile.Read(source)
		if err != nil {
			return "", err
		}
		return packRoot(ctx, w, source, rules, filterFor)
	case !info.Mode().IsRegular():
		return "", invalid("is neither a file nor a directory").WithHint("write it to a file first")
	case info.Size() > fsm.MaxArtifact:
		return "", errTooLarge()
	}
	dir, err := os.MkdirTemp("", "paceline-pack-")
	if err != nil {
		return "", err
	}
	defer removeQuietly(dir)
	if err := unpack(ctx, source, dir, filepath.Base(source), func(int64) error { return nil }); err != nil {
		return "", err
	}
	return packRoot(ctx, w, dir, nil, filterFor)
}

// packRoot packs a directory without the entries that the rules or the filter leave out. The filter sees only what the rules keep.
func packRoot(ctx context.Context, w io.Writer, root string, rules ignorefile.Rules, filterFor func(string) (Filter, error)) (string, error) {
	if err := checkImage(ctx, root); err != nil {
		return "", err
	}
	isLeftOut, err := filterFor(root)
	if err != nil {
		return "", err
	}

	return packDir(ctx, w, root, func(name string, info fs.FileInfo) bool {
		return rules.Excludes(name, info.IsDir()) || isLeftOut(name, info)
	})
}

// PackContent writes one file of any kind as a tar archive, and returns its digest: that of a directory with only this file.
func PackContent(w io.Writer, name string, content []byte, executable bool) (digest string, err error) {
	if !fs.ValidPath(name) || name == "." || strings.Contains(name, "/") {
		return "", invalid("cannot have a file named %.200q", name)
	}

	var mode fs.FileMode
	if executable {
		mode = 0o111
	}

	sum := sha256.New()
	archive := tar.NewWriter(io.MultiWriter(w, sum))
	h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(content)), Mode: int64(readOnly(mode)), Format: tar.FormatGNU}
	if err := archive.WriteHeader(h); err != nil {
		return "", err
	}
	if _, err := archive.Write(content); err != nil {
		return "", err
	}

	err = archive.Close()
	return digestOf(sum), err
}

func packDir(ctx context.Context, w io.Writer, dir string, isLeftOut Filter) (string, error) {
	sum, size := sha256.New(), int64(0)
	archive := tar.NewWriter(io.MultiWriter(w, sum))
	err := walk(ctx, dir, func(name string, info fs.FileInfo, link string) (err error) {
		h := &tar.Header{Name: name, Mode: 0o755, Format: tar.FormatGNU}
		switch isExcluded := isLeftOut(name, info); {
		case name == ".":
			return nil
		case isExcluded && info.IsDir():
			return fs.SkipDir
		case isExcluded:
			return nil
		case info.IsDir():
			h.Typeflag = tar.TypeDir
		case link != "":
			h.Typeflag = tar.TypeSymlink
			if h.Linkname, err = linkTarget(name, link); err != nil {
				return err
			}
		case info.Mode().IsRegular():
			h.Typeflag, h.Size, h.Mode = tar.TypeReg, info.Size(), int64(packedMode(filepath.Join(dir, name), info))
		default:
			return errSpecial(name)
		}
		if size += tarBlock + h.Size; size > fsm.MaxArtifact {
			return errTooLarge()
		}
		if err := archive.WriteHeader(h); err != nil || h.Size == 0 {
			return err
		}
		return copyFile(ctx, archive, filepath.Join(dir, name))
	})
	if err != nil {
		return "", err
	}
	if size == 0 {
		return "", invalid("contains no files")
	}
	err = archive.Close()
	return digestOf(sum), err
}

func errTooLarge() error {
	return fsm.Errorf(fsm.TooLarge, "artifact", "", "is larger than %d GiB", fsm.MaxArtifact>>30).WithHint("exclude data that the program can download itself; in a directory, list it in %s", ignorefile.Name)
}

// walk visits a directory and all entries below it, sorted. link is the target of a symbolic link.
func walk(ctx context.Context, dir string, visit func(name string, info fs.FileInfo, link string) error) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		info, err := d.Info()
		link := ""
		if err == nil && d.Type() == fs.ModeSymlink {
			link, err = os.Readlink(filepath.Join(dir, name))
		}
		if err != nil {
			return err
		}
		return visit(name, info, filepath.ToSlash(link))
	})
}

func copyFile(ctx context.Context, w io.Writer, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer closeQuietly(f)
	_, err = io.Copy(w, &meter{ctx: ctx, r: f, limit: maxUnpacked})
	return err
}

func hashFile(ctx context.Context, file string) (string, error) {
	sum := sha256.New()
	err := copyFile(ctx, sum, file)
	return digestOf(sum), err
}

func digestOf(sum hash.Hash) string { return fsm.DigestPrefix + hex.EncodeToString(sum.Sum(nil)) }

// removeQuietly removes files that nobody needs any more.
func removeQuietly(path string) { _ = os.RemoveAll(path) }
