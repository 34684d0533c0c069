package api

import (
	"net/http"
	"regexp"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// The CLIs of two releases, by what "git describe" gave their builds. No more will be added:
// 0.3.0 has the default level, and later clients send theirs.
var (
	firstCLI  = regexp.MustCompile(`^paceline-cli/(63a52cb[0-9a-f]*|v?0\.1\.0)(-dirty)?$`)
	secondCLI = regexp.MustCompile(`^paceline-cli/(97b98e1[0-9a-f]*|v?0\.2\.0)(-dirty)?$`)
)

// clientLevel returns the newest feature level that the sender of a request knows.
func clientLevel(h http.Header) (int, error) {
	if sent := h[client.HeaderFeatureLevel]; len(sent) > 0 {
		level, err := strconv.Atoi(sent[0])
		if err != nil || level < fsm.LevelFirst || len(sent) > 1 {
			return 0, InvalidField("request", "", client.HeaderFeatureLevel, "must be one positive integer, such as "+strconv.Itoa(fsm.NewestLevel))
		}
		return level, nil
	}

	switch agent := h.Get("User-Agent"); {
	case firstCLI.MatchString(agent):
		return fsm.LevelFirst, nil
	case secondCLI.MatchString(agent):
		return fsm.LevelCanaries, nil
	}
	return fsm.LevelOperations, nil
}
