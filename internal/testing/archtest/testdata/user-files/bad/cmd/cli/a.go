package cli

import "os"

func f(path string) {
	os.ReadFile(path)
	os.Open(path)
}
