package api

import (
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// clientLevel returns the newest feature level that the sender of a request knows, or 0 if it names none.
func clientLevel(h http.Header) (int, error) {
	sent := h[client.HeaderFeatureLevel]
	if len(sent) == 0 {
		return 0, nil
	}

	level, err := strconv.Atoi(sent[0])
	if err != nil || level < fsm.LevelFirst || len(sent) > 1 {
		return 0, InvalidField("request", "", client.HeaderFeatureLevel, "must be one positive integer, such as "+strconv.Itoa(fsm.NewestLevel))
	}
	return level, nil
}

// CanReview reports whether the client shows dangerous changes to its user. An older CLI sends the hash of every plan
// without asking, so its hash confirms nothing.
func (c *Call) CanReview() (bool, error) {
	level, err := clientLevel(c.gin.Request.Header)
	return level == 0 || level >= fsm.LevelDefaults, err
}

// ExpectsUnmaskedRuns reports whether the client predates masked logs. Its "run" cannot ask for the exact
// output, and would save a masked dump without notice.
func ExpectsUnmaskedRuns(c *Call) bool {
	level, _ := clientLevel(c.gin.Request.Header) // a malformed header gives 0
	return level != 0 && level < fsm.LevelDefaults
}
