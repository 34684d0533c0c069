package a

import "log/slog"

func f(log *slog.Logger) {
	log.With("node", "n1").Warn("node", "peer", "node")
}
