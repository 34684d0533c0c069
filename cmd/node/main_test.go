package node_test

import (
	"flag"
	"testing"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "4") // the parallel tests mostly wait, so they need not be as few as the cores
	m.Run()
}
