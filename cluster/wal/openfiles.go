package wal

import (
	"os"
	"sync"
)

// boundedFiles keeps only some of its files open, and opens the others when they are read.
type boundedFiles struct {
	Files
	limit int

	mu   sync.Mutex
	open map[*boundedFile]File
	// written stays open, because a sync through another descriptor could miss the error of a write.
	written *boundedFile
}

func newBoundedFiles(files Files, limit int) *boundedFiles {
	return &boundedFiles{Files: files, limit: limit, open: map[*boundedFile]File{}}
}

// Open implements [Files].
func (b *boundedFiles) Open(name string) (File, error) { return b.add(name, b.Files.Open) }

// Create implements [Files].
func (b *boundedFiles) Create(name string) (File, error) { return b.add(name, b.Files.Create) }

func (b *boundedFiles) add(name string, open func(string) (File, error)) (File, error) {
	f := &boundedFile{files: b, name: name}
	if _, err := f.acquire(open); err != nil {
		return nil, err
	}

	f.release()
	return f, nil
}

// evict removes any idle file if too many are open, and returns it. The caller has the lock.
func (b *boundedFiles) evict() File {
	if len(b.open) <= b.limit {
		return nil
	}

	for f, file := range b.open {
		if f.users == 0 && f != b.written {
			delete(b.open, f)
			return file
		}
	}
	return nil
}

// boundedFile implements [File]. The lock of its files guards users and isClosed, and is never held during a system call.
type boundedFile struct {
	files    *boundedFiles
	name     string
	users    int
	isClosed bool
}

// acquireOpen returns the file if it is open, and keeps it so until release.
func (f *boundedFile) acquireOpen() File {
	f.files.mu.Lock()
	defer f.files.mu.Unlock()

	file := f.files.open[f]
	if file != nil {
		f.users++
	}
	return file
}

func (f *boundedFile) acquire(open func(string) (File, error)) (File, error) {
	if file := f.acquireOpen(); file != nil {
		return file, nil
	}
	opened, err := open(f.name)
	if err != nil {
		return nil, err
	}

	file, spare := f.install(opened)
	if spare != nil {
		_ = spare.Close() // all its writes are synced
	}
	if file == nil {
		return nil, os.ErrClosed
	}
	return file, nil
}

// install returns the file to use, or nil after Close, and another one that its caller must close.
func (f *boundedFile) install(opened File) (file, spare File) {
	b := f.files
	b.mu.Lock()
	defer b.mu.Unlock()
	if f.isClosed {
		return nil, opened
	}

	f.users++
	if earlier := b.open[f]; earlier != nil {
		return earlier, opened
	}
	b.open[f] = opened
	return opened, b.evict()
}

func (f *boundedFile) release() {
	f.files.mu.Lock()
	f.users--
	spare := f.files.evict()
	f.files.mu.Unlock()

	if spare != nil {
		_ = spare.Close() // all its writes are synced
	}
}

func (f *boundedFile) withFile[T any](use func(File) (T, error)) (result T, err error) {
	file, err := f.acquire(f.files.Files.Open)
	if err != nil {
		return result, err
	}
	defer f.release()
	return use(file)
}

func (f *boundedFile) do(use func(File) error) error {
	_, err := f.withFile(func(file File) (struct{}, error) { return struct{}{}, use(file) })
	return err
}

func (f *boundedFile) keepOpen() {
	f.files.mu.Lock()
	defer f.files.mu.Unlock()
	f.files.written = f
}

func (f *boundedFile) ReadAt(b []byte, at int64) (int, error) {
	return f.withFile(func(file File) (int, error) { return file.ReadAt(b, at) })
}

func (f *boundedFile) readCached(b []byte, at int64) bool {
	file := f.acquireOpen()
	if file == nil {
		return false
	}
	defer f.release()
	return readCached(file, b, at)
}

func (f *boundedFile) WriteAt(b []byte, at int64) (int, error) {
	f.keepOpen()
	return f.withFile(func(file File) (int, error) { return file.WriteAt(b, at) })
}

func (f *boundedFile) Allocate(size int64) error {
	f.keepOpen()
	return f.do(func(file File) error { return file.Allocate(size) })
}

func (f *boundedFile) Size() (int64, error) { return f.withFile(File.Size) }

func (f *boundedFile) Sync() error { return f.do(File.Sync) }

func (f *boundedFile) Refresh() error { return f.do(File.Refresh) }

func (f *boundedFile) Close() error {
	b := f.files
	b.mu.Lock()
	file := b.open[f]
	delete(b.open, f)
	f.isClosed = true
	b.mu.Unlock()

	if file == nil {
		return nil
	}
	return file.Close()
}
