package config

import (
	"io"
	"log/slog"
	"os"

	"github.com/pacelinehq/paceline/fsm"
)

// NewLogger makes the logger that the configuration asks for, to standard error.
func (c *Config) NewLogger() (*slog.Logger, error) {
	return newLogger(c.LogLevel, c.LogFormat, os.Stderr)
}

func newLogger(level, format string, w io.Writer) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, fsm.Errorf(fsm.Invalid, "configuration", "", "--log-level %q must be debug, info, warn or error", level)
	}
	if format == "auto" {
		format = "json"
		if isTerminal(w) {
			format = "text"
		}
	}
	options := &slog.HandlerOptions{Level: l}
	switch format {
	case "text":
		return slog.New(slog.NewTextHandler(w, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, options)), nil
	}
	return nil, fsm.Errorf(fsm.Invalid, "configuration", "", "--log-format %q must be auto, text or json", format)
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
