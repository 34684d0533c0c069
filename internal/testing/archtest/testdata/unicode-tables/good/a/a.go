package a

import (
	"crypto/sha256"
	"fmt"
)

var text = fmt.Sprintf("%q has %x", "a", sha256.Sum256([]byte("a")))
