package volumemove

import (
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// progress sums what the receivers of a move report, and publishes it.
type progress struct {
	group   string
	volumes Volumes

	mu      sync.Mutex
	current client.VolumeProgress
}

func (p *progress) update(change func(*client.VolumeProgress)) {
	p.mu.Lock()
	defer p.mu.Unlock()

	change(&p.current)
	p.volumes.SetProgress(p.group, p.current)
}

func (p *progress) beginAttempt(totalBytes int64) {
	p.update(func(c *client.VolumeProgress) {
		*c = client.VolumeProgress{Pass: c.Pass, TotalBytes: totalBytes, CopiedBytes: c.CopiedBytes}
	})
}

func (p *progress) beginPass() {
	p.update(func(c *client.VolumeProgress) {
		c.Pass++
		c.Files, c.Bytes = 0, 0
	})
}

func (p *progress) add(done volumecopy.Progress) {
	p.update(func(c *client.VolumeProgress) {
		c.Files += done.Files
		c.Bytes += done.Bytes
		c.CopiedBytes += done.CopiedBytes
		c.TotalBytes = max(c.TotalBytes, c.Bytes)
	})
}

func (p *progress) endPass() {
	p.update(func(c *client.VolumeProgress) { c.TotalBytes = c.Bytes })
}

func (p *progress) copied() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current.CopiedBytes
}
