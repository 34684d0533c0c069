package proxy_test

import (
	"flag"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // the parallel tests mostly wait, so they need not be as few as the cores
	goleak.VerifyTestMain(m)
}
