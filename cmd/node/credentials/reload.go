package credentials

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"os"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// filesEvery is the time between two looks at the files of certificates.
const filesEvery = 5 * time.Second

// watchedPair is the files of a certificate and its key.
type watchedPair struct {
	cert, key string
	load      func() error
	// seen is a digest of both files at the last look. Their times would miss a link that is pointed elsewhere.
	seen [sha256.Size]byte
	// failures counts the loads of that content that have failed.
	failures int
}

// WatchFiles reloads the files of --api-cert and --traffic-cert when they change, until ctx ends.
func (c *Certificates) WatchFiles(ctx context.Context) {
	var pairs []*watchedPair
	if c.cfg.APICert != "" {
		pairs = append(pairs, &watchedPair{cert: c.cfg.APICert, key: c.cfg.APIKey, load: c.Load})
	}
	if c.cfg.TrafficCert != "" && c.cfg.TrafficAddr != config.Off {
		pairs = append(pairs, &watchedPair{cert: c.cfg.TrafficCert, key: c.cfg.TrafficKey, load: c.LoadTraffic})
	}

	for len(pairs) > 0 {
		for _, p := range pairs {
			p.check(c.log)
		}
		if !async.Sleep(ctx, filesEvery) {
			return
		}
	}
}

// check loads the files if they have changed, or failed the last time. The two files are replaced one after the other,
// so only a second failure of the same content is worth a warning.
func (p *watchedPair) check(log *slog.Logger) {
	digest, watchable := digestOfFiles(p.cert, p.key)
	if !watchable || (digest == p.seen && p.failures == 0) {
		return
	}

	first := p.seen == [sha256.Size]byte{} // the files may have changed since the node loaded them
	if digest != p.seen {
		p.seen, p.failures = digest, 0
	}

	err := p.load()
	if err != nil {
		p.failures++
		if p.failures == 2 {
			log.Warn("cannot reload a certificate; keeping the previous one", "file", p.cert, "error", err)
		}
		return
	}

	p.failures = 0
	if !first {
		log.Info("reloaded a certificate", "file", p.cert)
	}
}

// digestOfFiles returns a digest of the files' content, in which an unreadable file counts as empty. It
// reports false for a pipe or a device, which cannot be read twice.
func digestOfFiles(names ...string) (digest [sha256.Size]byte, watchable bool) {
	var all []byte
	for _, name := range names {
		info, err := os.Stat(name)
		if err == nil && !info.Mode().IsRegular() {
			return digest, false
		}

		content, _ := textfile.ReadValueFile(name, textfile.MaxKeyFile) // loading reports the error
		all = append(all, content...)
	}
	return sha256.Sum256(all), true
}
