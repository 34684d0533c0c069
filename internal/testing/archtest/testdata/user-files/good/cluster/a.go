package cluster

import "os"

func f(path string) {
	os.ReadFile(path)
}
