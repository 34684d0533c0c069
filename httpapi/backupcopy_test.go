package httpapi_test

import (
	"strings"
	"testing"
)

func TestAnEmptyNameOfACopyOverwritesNothing(t *testing.T) {
	w := newAPI(t).do("POST", "/v1/backup/restore?only=volume/db&as=", "file", "Content-Type: application/octet-stream")
	if !strings.Contains(w.Body.String(), "must be the name of the copy") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
