package backup

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// longerStop is the remedy for an instance that has not saved its data in its restart.
const longerStop = "give its template a stop signal that the program handles, or a longer stop timeout"

// uncleanEnd says how the instance which had the dump has ended, if it may not have saved it.
type uncleanEnd struct {
	remediedError
	// isCrash is false for what many programs do on their stop signal: they die of it, or exit with another status than 0.
	isCrash bool
}

// uncleanEndOf returns nil for an instance that has exited with status 0.
func uncleanEndOf(i *fsm.Instance) *uncleanEnd {
	reason := fsm.WithoutOutput(i.Reason)
	switch {
	case strings.Contains(reason, "exit status 0"):
		return nil
	case i.State == fsm.Failed:
		return &uncleanEnd{remediedError{fmt.Errorf("it failed after the load (%s)", reason), "see why: paceline group status " + i.Group}, true}
	case strings.Contains(reason, "killed by signal KILL"), strings.Contains(reason, "exit status 137"): // that of a killed container
		return &uncleanEnd{remediedError{errors.New("it was killed in its restart"), longerStop}, true}
	}
	return &uncleanEnd{remediedError{fmt.Errorf("it did not shut down cleanly in its restart (%s)", reason), longerStop}, false}
}

// hasLostData judges the dump after the restart. The end may be nil.
func (e *uncleanEnd) hasLostData(restored, saved dumpDigest) bool {
	if e == nil {
		return false
	}

	tolerated := int64(dumpJitter)
	if !e.isCrash {
		tolerated = max(tolerated, saved.bytes/100)
	}
	return restored.bytes+tolerated < saved.bytes
}

// noteUncleanEnd reports the doubt that a check has left. restored is zero without a check.
func (l *loader) noteUncleanEnd(restored dumpDigest) {
	if e := l.uncleanEnd; e != nil && (e.isCrash || restored.bytes+dumpJitter < l.saved.bytes) {
		l.note(e.remedy, "group %s may not have saved all of its dump, because %s", l.group, e.error)
	}
}
