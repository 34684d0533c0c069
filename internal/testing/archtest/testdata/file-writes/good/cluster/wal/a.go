package wal

import "os"

func f(path string) {
	os.Create(path)
}
