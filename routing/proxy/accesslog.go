package proxy

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
)

// report counts the request and logs it.
func (x *exchange) report() {
	x.t.stats.count(x.status, x.latency)
	x.t.stats.received.Add(uint64(max(x.received, 0)))
	if x.upload != nil {
		x.t.stats.sent.Add(uint64(max(x.upload.n, 0)))
	} else {
		x.t.stats.sent.Add(uint64(len(x.w.body)))
	}
	if x.err != nil && !errors.Is(x.err, errClientGone) {
		x.t.stats.failures.Add(1)
	}
	x.log()
}

// log writes a share of the requests to the access log, and all that failed.
func (x *exchange) log() {
	share, failed := x.p.cfg.AccessLog, x.status >= 500 || x.err != nil
	if share <= 0 || !failed && share < 1 && rand.Float64() >= share {
		return
	}
	req := x.req
	attrs := []slog.Attr{
		slog.String("group", x.t.group), slog.String("method", string(req.Method)), slog.String("host", string(req.Host)),
		slog.String("path", string(req.Path)), slog.Int("status", x.status), slog.Int64("bytes", x.received),
		slog.Duration("head", x.latency), slog.Duration("total", x.now()-x.began), slog.Any("client", x.client),
	}
	if x.up != nil {
		attrs = append(attrs, slog.String("instance", x.up.Instance))
	}
	if x.attempts.retries > 0 {
		attrs = append(attrs, slog.Int("retries", x.attempts.retries))
	}
	if x.err != nil {
		attrs = append(attrs, slog.String("err", x.err.Error()))
	}
	x.p.log.LogAttrs(x.p.life, slog.LevelInfo, "request", attrs...)
}

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
