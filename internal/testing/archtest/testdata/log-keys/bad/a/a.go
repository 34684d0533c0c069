package a

import "log/slog"

func f(log *slog.Logger) {
	log.Warn("gone", "why", 1, "node", "n2")
	log.With("part", "x").Info("done", "time", 3)
}
