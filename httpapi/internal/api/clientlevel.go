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

// RefuseOldClient returns an error if the client announces a level below [fsm.OldestLevel]. It guards the requests that
// are safe only if the client does its part, such as asking its user. A client that announces no level passes.
func (c *Call) RefuseOldClient(action string) error {
	level, err := clientLevel(c.gin.Request.Header)
	if err != nil || level == 0 || level >= fsm.OldestLevel {
		return err
	}
	return fsm.Errorf(fsm.NotOffered, "", "", "this client is too old to %s safely", action).
		WithHint("upgrade it to release %s or later", fsm.OldestRelease)
}
