package artifact

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/binfile"
)

// bareName is the name of an executable that was uploaded without an archive.
const bareName = "program"

const tarBlock = 512

func invalid(format string, args ...any) *fsm.Error {
	return fsm.Errorf(fsm.Invalid, "artifact", "", format, args...)
}

// meter counts what is read. Reading fails when the context ends or the limit is passed.
type meter struct {
	ctx         context.Context
	r           io.Reader
	read, limit int64
}

// Read implements [io.Reader].
func (m *meter) Read(p []byte) (int, error) {
	if err := m.ctx.Err(); err != nil {
		return 0, err
	}
	if m.read > m.limit {
		return 0, errBomb()
	}
	n, err := m.r.Read(p)
	m.read += int64(n)
	return n, err
}

func errBomb() error {
	return fsm.Errorf(fsm.TooLarge, "artifact", "", "exceeds the limit for unpacking (%d times its size, or %d GiB)", maxRatio, maxUnpacked>>30).
		WithHint("if the contents are as intended, upload the unpacked directory instead")
}

// blameInput makes an error the input's fault, unless it is a disk's or has a kind.
func blameInput(err error) error {
	var (
		known *fsm.Error
		file  *fs.PathError
		link  *os.LinkError
	)
	if err == nil || errors.As(err, &known) || errors.As(err, &file) || errors.As(err, &link) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return invalid("is truncated or corrupt: %v", err).WithHint("recreate the file and upload it again")
}

// unpacker writes the entries of one archive.
type unpacker struct {
	root *os.Root
	// isDir has every entry so far.
	isDir map[string]bool
	// left is how many bytes may still be written.
	left int64
	room func(bytes int64) error
}

// unpack writes the files of an archive, or an executable under a name, to an empty directory.
// room is asked before each entry.
func unpack(ctx context.Context, file, dir, name string, room func(int64) error) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer closeQuietly(f)
	info, err := f.Stat()
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer closeQuietly(root)
	u := &unpacker{root: root, isDir: map[string]bool{".": true}, left: min(max(maxRatio*info.Size(), ratioFrom), maxUnpacked), room: room}
	buffered := bufio.NewReader(f)
	head, _ := buffered.Peek(tarBlock) // a short file has a short head
	in := &meter{ctx: ctx, r: buffered, limit: u.left}
	switch {
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		if in.r, err = gzip.NewReader(buffered); err != nil {
			return blameInput(err)
		}
	case len(head) == tarBlock && string(head[257:262]) == "ustar":
	case binfile.Platform(head) != "" || bytes.HasPrefix(head, []byte("#!")):
		return u.add(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o755, Size: info.Size()}, in)
	default:
		return invalid("is neither an executable nor a tar or tar.gz archive").
			WithHint("a script must start with #!; put any other file in a directory and upload the directory")
	}
	return blameInput(u.addAll(in))
}

func (u *unpacker) addAll(in *meter) error {
	for archive := tar.NewReader(in); ; {
		before := in.read
		h, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF) && in.read-before < 2*tarBlock: // cut off between two entries
			return io.ErrUnexpectedEOF
		case errors.Is(err, io.EOF) && len(u.isDir) == 1:
			return invalid("contains no files")
		case errors.Is(err, io.EOF):
			_, err = io.Copy(io.Discard, in) // gzip has its checksum at the end
			return err
		case err != nil:
			return err
		case h.Typeflag == tar.TypeXGlobalHeader: // git archive writes one
			continue
		}
		if err := u.add(h, archive); err != nil {
			return err
		}
	}
}

func (u *unpacker) add(h *tar.Header, content io.Reader) error {
	name := path.Clean(h.Name)
	if !fs.ValidPath(name) {
		return invalid("contains the entry %.200q, which is outside the archive root or not valid UTF-8", h.Name).WithHint("pack it with relative paths: tar -C DIR -cf FILE .")
	}
	if err := u.claim(name, h.Typeflag == tar.TypeDir); err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeDir:
		return nil
	case tar.TypeReg, tar.TypeGNUSparse:
		return u.write(name, h.FileInfo(), content)
	case tar.TypeSymlink:
		target, err := linkTarget(name, h.Linkname)
		if err != nil {
			return err
		}
		return u.root.Symlink(target, name)
	case tar.TypeLink:
		info, err := u.root.Lstat(h.Linkname)
		if err != nil || !info.Mode().IsRegular() {
			return invalid("contains a hard link from %q to %.200q, which is not a file in the archive", name, h.Linkname)
		}
		if u.left -= info.Size(); u.left <= 0 { // it is hashed and packed like a file
			return errBomb()
		}
		return u.root.Link(h.Linkname, name)
	}
	return errSpecial(name)
}

func errSpecial(name string) error {
	return invalid("contains the entry %q, which is not a file, directory or link", name).WithHint("remove it from the archive")
}

// linkTarget returns the cleaned target of a link. It climbs only at its beginning, through real
// directories, so no chain of links leads outside, except to the interpreter of a virtualenv.
func linkTarget(name, target string) (string, error) {
	if isInterpreterLink(name, target) && len(target) <= maxPath {
		return path.Clean(target), nil
	}
	if path.IsAbs(target) || len(target) > maxPath || !fs.ValidPath(path.Join(path.Dir(name), target)) {
		return "", invalid("contains a link from %q to %.200q, which is outside the archive root", name, target).WithHint("%s", linkRemedy(name))
	}
	return path.Clean(target), nil
}

// linkRemedy says how to replace a link that leaves an artifact. npm and Composer link a local package unless an option makes them copy it.
func linkRemedy(name string) string {
	switch {
	case strings.Contains("/"+name, "/node_modules/"):
		return "let npm copy local packages: add install-links=true to .npmrc, delete node_modules and package-lock.json, and run npm install; " +
			"in a workspace, upload its root instead, with a command such as apps/cart/main.mjs"
	case strings.HasPrefix(name, "vendor/"):
		return `let Composer copy local packages: add "options": {"symlink": false} to the path repository, delete vendor, and run composer update`
	}
	return "replace the link with the file it points to, or remove it"
}

// claim notes a new entry, and makes the directories on the way to it.
func (u *unpacker) claim(name string, dir bool) error {
	if was, taken := u.isDir[name]; taken {
		if was && dir {
			return nil
		}
		return invalid("contains %q twice, or has entries below that link or file", name).WithHint("unpack it and upload the directory")
	}
	if len(u.isDir) > maxEntries || len(name) > maxPath || len(path.Base(name)) > maxName || strings.Count(name, "/") >= maxDepth {
		return fsm.Errorf(fsm.TooLarge, "artifact", "", "has more than %d entries, or the path %.200q is too long", maxEntries, name)
	}
	if err := u.claim(path.Dir(name), true); err != nil {
		return err
	}
	u.isDir[name] = dir
	if err := u.room(0); err != nil || !dir {
		return err
	}
	return errors.Join(u.root.Mkdir(name, 0o755), u.root.Chmod(name, 0o755)) // whatever the umask is
}

func (u *unpacker) write(name string, info fs.FileInfo, content io.Reader) error {
	if u.left -= info.Size(); u.left <= 0 {
		return errBomb()
	}
	f, err := u.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) //archtest:ok a tree is unpacked again from its file
	if err != nil {
		return err
	}
	_, err = io.Copy(sparing{f, u.room}, content)
	return errors.Join(err, f.Chmod(readOnly(info.Mode())), f.Close())
}

// sparing is a writer that asks for room before each write: others fill the disk, too.
type sparing struct {
	w    io.Writer
	room func(bytes int64) error
}

// Write implements [io.Writer].
func (s sparing) Write(p []byte) (int, error) {
	if err := s.room(int64(len(p))); err != nil {
		return 0, err
	}
	return s.w.Write(p)
}

// readOnly keeps of a file's mode only whether it is executable.
func readOnly(mode fs.FileMode) fs.FileMode {
	if mode&0o111 != 0 {
		return 0o555
	}
	return 0o444
}

// closeQuietly closes what was only read, or has been synced.
func closeQuietly(c io.Closer) { _ = c.Close() }
