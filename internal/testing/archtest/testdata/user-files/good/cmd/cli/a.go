package cli

import "os"

func f(dir string) {
	os.Stat(dir)
	os.Open(dir) //archtest:ok to sync the directory
}
