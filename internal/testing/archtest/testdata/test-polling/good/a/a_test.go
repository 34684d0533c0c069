package a_test

import "time"

func repeat(try func() error) {
	for range 3 {
		_ = try()
	}
}

func load(send func()) {
	for range time.Tick(time.Millisecond) {
		send()
	}
}
