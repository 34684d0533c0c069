package main

import (
	"errors"
	"time"
)

// cpuOf runs a load once to warm the proxy up and once to measure, and returns the proxy's processor time
// during the second run. It saves the node's CPU profile of that run, if the stage has a file for one.
func (st *stage) cpuOf(o *routeOptions, load func(window time.Duration) error) (used time.Duration, err error) {
	if o.warm > 0 {
		if err := load(o.warm); err != nil {
			return 0, err
		}
	}

	if st.profile != "" {
		save, startErr := startProfile(st.fleet.agent.debug, st.profile)
		if startErr != nil {
			return 0, startErr
		}
		defer func() { err = errors.Join(err, save()) }()
	}

	from, fromErr := cpuTime(st.pids)
	loadErr := load(o.window)
	to, toErr := cpuTime(st.pids)
	return to - from, errors.Join(fromErr, loadErr, toErr)
}
