package a_test

import "time"

func waitFor(holds func() bool) {
	for !holds() {
		<-time.After(time.Millisecond)
	}
}

func retry(check func() error) {
	for range time.Tick(time.Millisecond) {
		if check() == nil {
			return
		}
	}
}
