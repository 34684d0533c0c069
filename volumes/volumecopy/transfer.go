//go:build linux

package volumecopy

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// concurrency is how many requests are under way, so that both disks and the network work at once.
	concurrency = 4
	// segments is into how many jobs a large file is split. Each job skips a hole with one request.
	segments = 4 * concurrency
)

// staleFile is a regular file of the copy whose data may differ from the source's.
type staleFile struct {
	node *inode
	path string
	want *entry
	// changed says that the source's file is no longer as it was listed, and unsettled that its stamp
	// might not show the next write.
	changed, unsettled atomic.Bool
}

// span is the part of a file that a job has yet to compare.
type span struct {
	file        *staleFile
	offset, end int64
	// hashes are those of the copy's blocks from offset to until; none if they are a hole.
	until  int64
	hashes []byte
}

// addStale gives a file its size and queues it for the transfer. It takes over the inode.
func (p *pass) addStale(node *inode, path string, e *entry) error {
	p.stale = append(p.stale, &staleFile{node: node, path: path, want: e})
	p.receiver.forget(&node.stat)

	if err := node.takeOver(); err != nil {
		return err
	}
	if node.stat.Size == e.Size {
		return nil
	}
	return unix.Truncate(node.procPath(), e.Size)
}

func (p *pass) isStale(node *inode) bool {
	return slices.ContainsFunc(p.stale, func(f *staleFile) bool { return f.node.stat.Ino == node.stat.Ino })
}

func (p *pass) closeStale() {
	for _, f := range p.stale {
		f.node.close()
	}
	p.stale = nil
}

// transfer brings the data and then the attributes of the stale files up to date.
func (p *pass) transfer(ctx context.Context) error {
	defer p.closeStale()

	if err := p.runJobs(ctx, planJobs(p.stale)); err != nil {
		return err
	}
	for _, f := range p.stale {
		if err := p.finish(f); err != nil {
			return targetError(f.path, err)
		}
	}
	return nil
}

func (p *pass) finish(f *staleFile) error {
	if err := f.node.setAttributes(f.path, f.want); err != nil {
		return err
	}
	if f.changed.Load() {
		return p.noteChange(f.path)
	}

	if !f.unsettled.Load() {
		p.receiver.remember(&f.node.stat, f.want.Stamp)
	}
	return nil
}

// planJobs splits large files, and puts small ones together so that they share requests.
func planJobs(files []*staleFile) (jobs [][]*span) {
	var batch []*span
	var batchBytes int64
	for _, f := range files {
		size := f.want.Size
		if size > responseData {
			length := max(windowSize, alignUp(size/segments))
			for offset := int64(0); offset < size; offset += length {
				jobs = append(jobs, []*span{{file: f, offset: offset, end: min(offset+length, size)}})
			}
			continue
		}

		if size > 0 {
			batch = append(batch, &span{file: f, end: size})
			batchBytes += size
		}
		if len(batch) == maxRanges || batchBytes >= responseData {
			jobs = append(jobs, batch)
			batch, batchBytes = nil, 0
		}
	}

	if len(batch) > 0 {
		jobs = append(jobs, batch)
	}
	return jobs
}

// runJobs returns when no worker writes any more.
func (p *pass) runJobs(ctx context.Context, jobs [][]*span) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	queue := make(chan []*span, len(jobs))
	for _, job := range jobs {
		queue <- job
	}
	close(queue)

	for len(p.workers) < min(concurrency, len(jobs)) {
		p.workers = append(p.workers, newWorker(p.receiver))
	}

	var wg sync.WaitGroup
	for _, w := range p.workers {
		wg.Go(func() {
			for job := range queue {
				if err := w.run(ctx, job); err != nil {
					cancel(err)
					return
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}
