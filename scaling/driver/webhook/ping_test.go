package webhook_test

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

func TestPing(t *testing.T) {
	var works atomic.Bool
	d := open(t, func(w http.ResponseWriter, r *http.Request) {
		if works.Load() {
			none(w, r)
		} else {
			w.WriteHeader(http.StatusBadGateway)
		}
	}, none, time.Minute)

	if err := d.Ping(t.Context()); err == nil {
		t.Error("a provisioner that cannot list its machines counts as working")
	}

	works.Store(true)
	if err := d.Ping(t.Context()); err != nil {
		t.Error(err)
	}
}
